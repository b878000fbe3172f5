import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { assertRefused, BrokerUnderTest, durable, versions } from '../conformance/harness.ts'
import type { RawClient } from '../support/raw-client.ts'
import { connectFrame, field, frame, properties, property, u16 } from '../support/raw-packet.ts'
import { Bystanders } from './bystanders.ts'

const invalidLength = Buffer.from([0xff, 0xff, 0xff, 0xff, 0x01])

describe('A broker that receives malformed or unusual input while it serves other clients', function () {
  this.timeout(20_000)
  const broker = new BrokerUnderTest({ subscriptionsMax: 20_000 })
  let bystanders: Bystanders
  const sockets: Socket[] = []

  before(async () => {
    await broker.start()
    bystanders = await Bystanders.start(broker.port)
  })
  afterEach(async () => {
    for (const socket of sockets.splice(0)) socket.destroy()
    await broker.dropClients()
    await bystanders.awaitMessages()
  })
  after(async () => {
    bystanders.stop()
    await broker.stop()
  })

  async function rawSocket(port = broker.port): Promise<Socket> {
    const socket = connect(port, '127.0.0.1')
    socket.on('error', () => {})
    sockets.push(socket)
    await once(socket, 'connect')
    return socket
  }

  /** Runs `act`, and returns the payloads that `watcher` has received by its next PINGRESP. */
  async function payloadsSeen(watcher: RawClient, act: () => Promise<void>): Promise<string[]> {
    await act()
    return watcher.drainPayloads()
  }

  for (const { version, over } of versions) {
    describe(over, () => {
      it('a Remaining Length of five bytes closes the connection, before and after CONNECT', async () => {
        const fresh = await broker.open(version)
        fresh.send(Buffer.concat([Buffer.from([0x10]), invalidLength]))
        await fresh.closed()
        const client = await broker.connect(version)
        client.send(Buffer.concat([Buffer.from([0x30]), invalidLength]))
        await assertRefused(client, 0x81)
      })

      it('an oversized packet before CONNECT closes the connection as soon as its header arrives', async () => {
        for (const first of [0x10, 0x30]) {
          const client = await broker.open(version)
          client.send(Buffer.from([first, 0xff, 0xff, 0xff, 0x7f]))
          await client.closed()
        }
      })

      it('a packet truncated to 3 of 4096 bytes leaves the connection open and is never delivered', async () => {
        const topic = broker.unique()
        const watcher = await broker.connect(version)
        await watcher.subscribe(topic)
        const client = await broker.connect(version)
        client.send(Buffer.concat([Buffer.from([0x30, 0x80, 0x20]), field(topic).subarray(0, 3)]))
        assert.deepEqual(await payloadsSeen(watcher, () => bystanders.awaitMessages()), [])
        assert.equal(client.isClosed, false)
        await client.drop()
        assert.deepEqual(await watcher.drainPayloads(), [])
      })

      it('client identifiers with wildcards or path syntax are accepted and do not take over each other', async () => {
        const ids = [
          'victim/a',
          '#',
          '+',
          'victim/+',
          'victim/#',
          '$share/g/victim/a',
          '../victim/a',
          '__proto__',
        ]
        const clients: RawClient[] = []
        for (const clientId of ids) clients.push(await broker.connect(version, { clientId }))
        for (const client of clients) await client.settle()
      })

      it('a user name with wildcards leads to a working connection, or to a refusing CONNACK and a close', async () => {
        const client = await broker.open(version)
        const connack = await client.connect({
          clientId: broker.unique(),
          username: '#/+',
          password: Buffer.from('+'),
        })
        if ((connack.reasonCode ?? connack.returnCode) === 0) await client.settle()
        else await client.closed()
      })

      it('every QoS 2 duplicate before PUBREL gets a PUBREC, and the message is delivered once', async () => {
        const topic = broker.unique()
        const watcher = await broker.connect(version)
        await watcher.subscribe(topic)
        const client = await broker.connect(version)
        for (let copy = 0; copy < 5; copy++) {
          client.publish(topic, 'once', { qos: 2, messageId: 7, dup: copy > 0 })
          assert.equal((await client.expect('pubrec')).messageId, 7)
        }
        client.send({ cmd: 'pubrel', messageId: 7 })
        await client.expect('pubcomp')
        assert.deepEqual(await watcher.drainPayloads(), ['once'])
      })

      it('a DUP message with an unknown identifier is delivered normally', async () => {
        const topic = broker.unique()
        const watcher = await broker.connect(version)
        await watcher.subscribe(topic)
        const client = await broker.connect(version)
        await client.publishThrough(topic, 'one', { qos: 1, messageId: 11, dup: true })
        await client.publishThrough(topic, 'two', { qos: 2, messageId: 12, dup: true })
        assert.deepEqual(await watcher.drainPayloads(), ['one', 'two'])
      })

      it('every PUBREL in a flood of unknown identifiers is answered', async () => {
        const client = await broker.connect(version)
        for (let messageId = 1; messageId <= 300; messageId++) client.send({ cmd: 'pubrel', messageId })
        const answers = (await client.drain()).map(({ cmd, messageId }) => `${cmd} ${messageId ?? 0}`)
        assert.deepEqual(
          answers,
          Array.from({ length: 300 }, (_, i) => `pubcomp ${i + 1}`),
        )
      })

      it('a will to $SYS is refused', async () => {
        const client = await broker.open(version)
        const will = [
          ...(version === 5 ? [Buffer.from([0])] : []),
          field('$SYS/broker/version'),
          field('lie'),
        ]
        client.send(connectFrame({ version, flags: 0x06, payload: [field(broker.unique()), ...will] }))
        const answers = await client.closed()
        assert.equal(answers.length, 1)
        for (const answer of answers) {
          assert(answer.cmd === 'connack')
          assert.notEqual(answer.reasonCode ?? answer.returnCode, 0)
        }
      })

      it('a message whose topic has control characters and non-characters is either delivered or refused', async () => {
        const root = broker.unique()
        const topic = `${root}/\u{1}\u{7f}\u{9f}\u{fffe}\u{ffff}`
        const watcher = await broker.connect(version)
        await watcher.subscribe(`${root}/#`)
        const client = await broker.connect(version)
        client.publish(topic, 'strange')
        const answer = await client.settle().then(
          () => 'taken',
          () => 'refused',
        )
        assert.deepEqual(await watcher.drainPayloads(), answer === 'taken' ? ['strange'] : [])
      })

      it('Keep Alive 65535 is accepted', async () => {
        const client = await broker.connect(version, { keepalive: 65_535 })
        await client.settle()
      })

      it('a connection that the client half-closes is closed by the broker', async () => {
        const socket = await rawSocket()
        socket.resume()
        socket.end(connectFrame({ version, payload: [field(broker.unique())] }))
        await once(socket, 'close')
      })

      it('idle connections, partial CONNECTs and takeover storms do not lock out other clients', async () => {
        const connecting = connectFrame({ version, payload: [field('flood')] })
        for (let i = 0; i < 300; i++) {
          const socket = await rawSocket()
          socket.resume()
          if (i % 3 === 1) socket.write(connecting.subarray(0, 9))
          if (i % 3 === 2) socket.write(connecting)
        }
        await bystanders.awaitMessages()
        const client = await broker.connect(version)
        await client.settle()
      })

      it('a QoS 0 subscriber that never reads blocks neither the publisher nor clients that use other topics', async () => {
        const topic = broker.unique()
        const slow = await rawSocket()
        slow.pause()
        slow.write(connectFrame({ version, payload: [field(broker.unique())] }))
        slow.write(frame(0x82, u16(1), properties(version), field(topic), Buffer.from([0])))
        const client = await broker.connect(version)
        await bystanders.awaitMessages()
        const payload = Buffer.alloc(256 * 1024)
        for (let i = 0; i < 100; i++) {
          client.publish(topic, payload)
          if (i % 10 === 9) await client.settle()
        }
      })

      it('a subscriber that never acknowledges gets only the first messages, in order, and does not block the publisher', async () => {
        const topic = broker.unique()
        const silent = await broker.resume(version, broker.unique(), false)
        await silent.subscribe(topic, { qos: 2 })
        const client = await broker.connect(version)
        for (let i = 1; i <= 100; i++) await client.publishThrough(topic, String(i), { qos: 2, messageId: i })
        const got = await silent.drainPayloads()
        assert(got.length > 0 && got.length < 100, `${got.length} messages`)
        assert.deepEqual(
          got,
          Array.from(got, (_, i) => String(i + 1)),
        )
      })

      it('a session that ends with 20,000 subscriptions does not disrupt other clients', async () => {
        const prefix = broker.unique()
        const client = await broker.connect(version)
        for (let packet = 0; packet < 40; packet++) {
          const list = Array.from({ length: 500 }, (_, i) => ({
            topic: `${prefix}/${packet}/${i}/+`,
            qos: 0 as const,
          }))
          const { granted } = await client.subscribe(list, { messageId: packet + 1 })
          assert.deepEqual(granted, Array(500).fill(0))
        }
        await bystanders.awaitMessages()
        await client.disconnect()
      })

      it('Object.prototype property names work in topics, filters and client identifiers', async () => {
        const names = ['__proto__', 'constructor', 'hasOwnProperty', 'toString', 'valueOf']
        const watcher = await broker.resume(version, '__proto__', false, { clean: false })
        for (const name of names) {
          await watcher.subscribe(`${name}/+/${name}`)
          const client = await broker.resume(version, `${name}-${broker.unique()}`, false, { username: name })
          await client.publishThrough(`${name}/${name}/${name}`, name, { qos: 1 })
        }
        assert.deepEqual(await watcher.drainPayloads(), names)
        await watcher.drop()
        const resumed = await broker.resume(version, '__proto__', true)
        await resumed.disconnect()
        const ended = await broker.connect(version, { ...durable(version, '__proto__'), clean: true })
        await ended.disconnect()
      })
    })
  }

  it('5,000 user properties are accepted in SUBSCRIBE, PUBLISH and DISCONNECT', async () => {
    const one = property(0x26, Buffer.concat([field('__proto__'), field('x')]))
    const many = properties(5, ...Array.from({ length: 5000 }, () => one))
    const topic = broker.unique()
    const client = await broker.connect(5)
    client.send(frame(0x82, u16(1), many, field(topic), Buffer.from([0])))
    assert.deepEqual((await client.expect('suback')).granted, [0])
    client.send(frame(0x30, field(topic), many, Buffer.from('x')))
    assert.deepEqual(await client.drainPayloads(), ['x'])
    client.send(frame(0xe0, Buffer.from([0]), many))
    assert.deepEqual(await client.closed(), [])
  })

  it('a will whose delay exceeds the session expiry is published when the session ends', async () => {
    const topic = broker.unique()
    const watcher = await broker.connect(5)
    await watcher.subscribe(topic)
    const client = await broker.connect(5, {
      properties: { sessionExpiryInterval: 1 },
      will: {
        topic,
        payload: Buffer.from('gone'),
        qos: 0,
        retain: false,
        properties: { willDelayInterval: 0xffff_ffff },
      },
    })
    await client.drop()
    assert.equal(String((await watcher.expect('publish')).payload), 'gone')
  })

  describe('over WebSocket', () => {
    const request = (extensions: string): string =>
      [
        'GET /mqtt HTTP/1.1',
        'Host: localhost',
        'Connection: Upgrade',
        'Upgrade: websocket',
        'Sec-WebSocket-Version: 13',
        'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==',
        'Sec-WebSocket-Protocol: mqtt',
        ...(extensions === '' ? [] : [`Sec-WebSocket-Extensions: ${extensions}`]),
        '\r\n',
      ].join('\r\n')

    async function upgraded(extensions = ''): Promise<{ socket: Socket; head: string }> {
      const socket = await rawSocket(broker.webSocketPort)
      socket.write(request(extensions))
      const [head] = (await once(socket, 'data')) as [Buffer]
      return { socket, head: String(head) }
    }

    /** One frame with an all-zero mask; `first` has FIN, the reserved bits and the opcode. */
    const webSocketFrame = (payload: Buffer, first = 0x82): Buffer =>
      Buffer.concat([Buffer.from([first, 0xfe]), u16(payload.length), Buffer.alloc(4), payload])

    it('extensions named after Object.prototype properties are not negotiated', async () => {
      for (const extensions of [
        'constructor',
        '__proto__',
        'toString; x=1',
        'permessage-deflate, constructor',
        ';;,"',
      ]) {
        const { head } = await upgraded(extensions)
        assert.match(head, /^HTTP\/1\.1 (101|400) /)
        assert.doesNotMatch(head, /sec-websocket-extensions/i)
      }
      assert.match((await upgraded()).head, /^HTTP\/1\.1 101 /)
    })

    it('a frame with the compression bit (RSV1) set closes the connection', async () => {
      const { socket } = await upgraded('permessage-deflate')
      const closed = once(socket, 'close')
      socket.write(webSocketFrame(connectFrame({ version: 5, payload: [field(broker.unique())] }), 0xc2))
      const [answer] = (await once(socket, 'data')) as [Buffer]
      // A close frame with code 1002 (protocol error), instead of a CONNACK.
      assert.deepEqual([answer[0], answer.readUInt16BE(2)], [0x88, 1002])
      await closed
    })

    it('a truncated packet leaves the connection open, and a five-byte Remaining Length closes it', async () => {
      const connecting = connectFrame({ version: 5, payload: [field(broker.unique())] })
      const { socket } = await upgraded()
      socket.write(webSocketFrame(connecting))
      await once(socket, 'data')
      socket.write(webSocketFrame(Buffer.from([0x30, 0x80, 0x20, 0, 1, 0x61])))
      await bystanders.awaitMessages()
      assert.equal(socket.destroyed, false)
      const other = (await upgraded()).socket
      other.write(webSocketFrame(Buffer.concat([Buffer.from([0x10]), invalidLength])))
      other.resume()
      await once(other, 'close')
    })
  })
})
