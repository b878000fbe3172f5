import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, readdir, readFile, readlink, rm } from 'node:fs/promises'
import { createConnection } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { limits } from '../../core/limits.ts'
import { preferredWorker } from '../../core/preferred-worker.ts'
import type { SessionDetailsView, SessionPageView } from '../../src/schemas/admin/sessions.ts'
import type { ModeEstimateView } from '../../src/schemas/admin/mode.ts'
import type { SortedSessionsView } from '../../src/schemas/admin/sorted-sessions.ts'
import type { StatsView } from '../../src/schemas/admin/stats.ts'
import type { NodeStatusView } from '../../src/schemas/admin/status.ts'
import type { TopicsView } from '../../src/schemas/admin/topics.ts'
import { runCli, spawnCli } from '../cli/run-cli.ts'
import { until } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { processTree, untilGone } from '../support/process-tree.ts'

const EXPIRY = { sessionExpiryInterval: 3600 }

const LIMIT_OPEN_FILES = ['/bin/sh', '-c', 'ulimit -n 200; exec "$0" "$@"']

describe('a node with workers', function () {
  this.timeout(180_000)
  let dataDir: string
  let node: BrokerProcess
  const clients: RawClient[] = []

  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'grapevine-workers-'))
  })
  afterEach(async () => {
    await node.stop()
    await rm(dataDir, { recursive: true })
  })

  const start = async (workers: number, flags: Readonly<Record<string, string>> = {}): Promise<void> => {
    node = await BrokerProcess.withFlags(dataDir, { 'node.workers': String(workers), ...flags }).untilReady()
  }
  const connectClient = async (clientId: string, clean = true): Promise<RawClient> => {
    const client = await RawClient.open(node.mqttPort, 5)
    clients.push(client)
    const { reasonCode } = await client.connect({ clientId, clean, properties: EXPIRY })
    assert.equal(reasonCode, 0)
    return client
  }
  const sessions = async (query = ''): Promise<string[]> => {
    const found: string[] = []
    let next: string | null = ''
    while (next !== null) {
      const page: SessionPageView = await node.ask(`/api/v1/sessions?${next === '' ? query : `next=${next}`}`)
      found.push(...page.sessions.map(({ clientId }) => clientId))
      next = page.next
    }
    return found.toSorted()
  }
  const names = (count: number): string[] => Array.from({ length: count }, (_, index) => `c${index}`)

  it('appears as one member with one admin address, and lists the clients of all workers @ci', async () => {
    await start(2)
    const connected = await Promise.all(names(40).map(name => connectClient(name)))
    const { ready, cluster } = await node.ask<NodeStatusView>('/api/v1/status')
    assert.equal(ready, true)
    assert.deepEqual(
      cluster.members.map(({ nodeId }) => nodeId),
      ['edge'],
    )
    assert.equal(cluster.local.connections, 40)
    assert.deepEqual(await sessions('limit=7'), names(40).toSorted())
    assert.deepEqual(
      await sessions('prefix=c1&limit=3'),
      names(20)
        .filter(name => name.startsWith('c1'))
        .toSorted(),
    )
    const sorted = await node.ask<SortedSessionsView>('/api/v1/sorted-sessions?after=c1&limit=3')
    assert.deepEqual(
      [sorted.total, sorted.offset, sorted.sessions.map(({ clientId, nodeId }) => `${clientId} ${nodeId}`)],
      [40, 2, ['c10 edge', 'c11 edge', 'c12 edge']],
    )
    const session = await node.ask<SessionDetailsView>('/api/v1/sessions/c3')
    assert.deepEqual([session.owner?.nodeId, session.local?.connected], ['edge', true])
    const shown = await runCli(['nodes', '--admin', node.adminUrl])
    assert.equal(shown.stdout.match(/^edge/gm)?.length, 1, shown.stdout)
    assert.doesNotMatch(shown.stdout, /edge\.w1/)

    await node.ask('/api/v1/topics')
    for (const [index, client] of connected.entries()) {
      await client.subscribe(`to/c${index}`)
      await client.publishThrough('from/all', 'x')
    }
    const { topics, unresponsive } = await node.ask<TopicsView>('/api/v1/topics')
    assert.deepEqual(
      [topics.map(({ topic, count }) => [topic, count]), unresponsive],
      [[['from/all', 40]], []],
    )
    for (const name of names(10)) {
      const { contents } = await node.ask<SessionDetailsView>(`/api/v1/sessions/${name}`)
      assert.equal(contents?.subscriptions[0]?.filter, `to/${name}`)
    }
    const stats = await node.ask<StatsView>('/api/v1/stats')
    assert.deepEqual([stats.nodes.map(({ nodeId }) => nodeId), stats.unresponsive], [['edge'], []])
    const { members, fits } = await node.ask<ModeEstimateView>('/api/v1/mode/estimate')
    assert.deepEqual([members, fits], [2, true])
  })

  it('resumes the sessions of 2,000 reconnecting clients, with no migration between workers in a sample of 50', async () => {
    await start(2)
    // On a busy machine the burst outlasts the timeouts of both sides, so a client retries as a device would. The broker's timeout
    // starts after `openedAtMs`, so no delay can make a correct close look early.
    const port = node.mqttPort
    const visit = async (clientId: string, isKnown: boolean): Promise<void> => {
      for (let isRetry = false; ; isRetry = true) {
        const openedAtMs = performance.now()
        const client = await RawClient.open(port, 5)
        const connack = await client
          .connect({ clientId, clean: false, properties: EXPIRY })
          .catch((error: unknown) => {
            const mayBeClosed = performance.now() - openedAtMs >= limits.connectTimeoutMs
            assert.match(
              String(error),
              mayBeClosed ? /(waited \d+ ms|closed while waiting) for connack/ : /waited \d+ ms for connack/,
            )
          })
        if (connack !== undefined) {
          assert.equal(connack.reasonCode, 0)
          if (isKnown || !isRetry) assert.equal(connack.sessionPresent, isKnown)
          return client.send({ cmd: 'disconnect' })
        }
        await client.drop()
      }
    }
    for (const isKnown of [false, true]) await Promise.all(names(2000).map(name => visit(name, isKnown)))
    await expectNoMoves()
  })

  it('routes reconnecting clients to the workers that have their sessions when a PROXY header precedes CONNECT @ci', async () => {
    await start(2, { 'mqtt.proxyProtocol': '127.0.0.1' })
    for (let round = 0; round < 2; round++) {
      await Promise.all(
        names(50).map(async clientId => {
          const client = await RawClient.open(node.mqttPort, 5)
          client.send(Buffer.from('PROXY TCP4 203.0.113.7 10.0.0.1 4711 1883\r\n'))
          const { sessionPresent } = await client.connect({ clientId, clean: false, properties: EXPIRY })
          client.send({ cmd: 'disconnect' })
          assert.equal(sessionPresent, round > 0)
        }),
      )
    }
    await expectNoMoves()
  })

  const expectNoMoves = async (): Promise<void> => {
    for (const name of names(50)) {
      const { owner } = await node.ask<SessionDetailsView>(`/api/v1/sessions/${name}`)
      assert.notEqual(owner?.how, 'moved')
    }
  }

  it('delivers between the clients of different workers, at each QoS @ci', async () => {
    await start(2, strictBarrierFlags)
    const subscribers = await Promise.all(names(12).map(name => connectClient(name)))
    const publisher = await connectClient('publisher')
    for (const subscriber of subscribers) await subscriber.subscribe('news', { qos: 2 })
    for (const qos of [0, 1, 2] as const) {
      await publisher.publishThrough('news', `at ${qos}`, { qos, messageId: qos + 1 })
      for (const subscriber of subscribers) {
        const message = await subscriber.take('publish')
        assert.deepEqual([message.payload.toString(), message.qos], [`at ${qos}`, qos])
        if (qos === 1) subscriber.send({ cmd: 'puback', messageId: message.messageId ?? 0 })
      }
    }
  })

  it('accepts a CONNECT that arrives byte by byte, followed immediately by another packet', async () => {
    await start(2)
    const client = await RawClient.open(node.mqttPort, 4)
    const connect = Buffer.from('101400044d5154540402003c000873696e676c652d31', 'hex')
    for (const byte of connect) {
      client.send(Buffer.of(byte))
      await delay(2)
    }
    client.send(Buffer.of(0xc0, 0))
    assert.equal((await client.take('connack')).returnCode, 0)
    await client.take('pingresp')
  })

  it('keeps the bytes that arrive while a socket is in transit to its worker', async () => {
    await start(2)
    const workers = processTree(node.pid).slice(1)
    // The primary process itself closes a connection that ends without data. By then its event loop has polled the earlier sockets too.
    const polled = (): Promise<unknown> => once(createConnection(node.mqttPort, '127.0.0.1').end(), 'close')
    const early = await Promise.all(names(10).map(() => RawClient.open(node.mqttPort, 4)))
    for (const worker of workers) process.kill(worker, 'SIGSTOP')
    try {
      for (const [index, client] of early.entries()) client.send({ cmd: 'connect', clientId: `c${index}` })
      await polled()
      for (const client of early) client.publish('news', 'early', { qos: 1, messageId: 7 })
      await polled()
    } finally {
      for (const worker of workers) process.kill(worker, 'SIGCONT')
    }
    for (const client of early) assert.equal((await client.take('puback')).messageId, 7)
  })

  it('closes a connection that sends an HTTP request to the MQTT port, and stays ready', async () => {
    await start(2)
    const client = await RawClient.open(node.mqttPort, 4)
    client.send(Buffer.from('GET / HTTP/1.1\r\n\r\n'))
    await client.closed()
    assert.equal((await node.ask<NodeStatusView>('/api/v1/status')).ready, true)
  })

  it('restarts a killed worker with its sessions and subscriptions @ci', async () => {
    await start(2, strictBarrierFlags)
    const subscribers = await Promise.all(names(20).map(name => connectClient(name, false)))
    for (const subscriber of subscribers) await subscriber.subscribe('news', { qos: 1 })
    const [, worker] = processTree(node.pid).slice(1)
    assert(worker !== undefined)
    process.kill(worker, 'SIGKILL')
    await untilGone([worker])
    await node.until(() => /the node’s process was killed by SIGKILL/.test(node.stderr))
    // Connections for the killed worker wait in the primary process until that worker has restarted.
    const returned = await Promise.all(
      names(20).map(async clientId => {
        const client = await RawClient.open(node.mqttPort, 5)
        client.send({ cmd: 'connect', protocolVersion: 5, clientId, clean: false, properties: EXPIRY })
        await node.until(() => node.stderr.match(/"listeners":/g)?.length === 3) // logged once per worker start
        const connack = await client.expect('connack')
        assert.deepEqual([connack.reasonCode, connack.sessionPresent], [0, true])
        return client
      }),
    )
    const publisher = await connectClient('publisher')
    await publisher.publishThrough('news', 'again', { qos: 1 })
    for (const client of returned) assert.equal((await client.take('publish')).payload.toString(), 'again')
  })

  it('routes new subscriptions between the other workers while their relay is stopped, and after it is killed @ci', async () => {
    await start(4)
    const loans = async (): Promise<number[]> => {
      const text = await (await fetch(`${node.adminUrl}/metrics`)).text()
      return Array.from(text.matchAll(/^grapevine_routing_borrowed_filters\S* (\d+)/gm), match =>
        Number(match[1]),
      )
    }
    const untilShared = () => until(async () => (await loans()).toSorted().join() === '0,3,3,3')
    await untilShared()
    const relay = (await loans()).indexOf(0)
    const relayPid = processTree(node.pid)[1 + relay]!
    const others = names(40).filter(name => preferredWorker(name, 4) !== relay)
    const connected = await Promise.all(others.slice(0, 9).map(name => connectClient(name)))
    const exchange = async (topic: string): Promise<void> => {
      const [subscriber, ...publishers] = connected as [RawClient, ...RawClient[]]
      await subscriber.subscribe(topic, { qos: 0 })
      for (const publisher of publishers) publisher.publish(topic, 'x')
      for (const _ of publishers) assert.equal((await subscriber.take('publish')).topic, topic)
    }
    await exchange('running')
    process.kill(relayPid, 'SIGSTOP')
    try {
      await exchange('stopped')
    } finally {
      process.kill(relayPid, 'SIGKILL')
    }
    await exchange('killed')
    await node.until(() => node.stderr.match(/"listeners":/g)?.length === 5)
    await untilShared()
    await exchange('restarted')
  })

  it('serves or closes every connection that was in transit to a worker that dies', async () => {
    await start(2)
    const workers = processTree(node.pid).slice(1)
    for (const worker of workers) process.kill(worker, 'SIGSTOP')
    const waiting = await Promise.all(names(40).map(() => RawClient.open(node.mqttPort, 5)))
    const outcomes = waiting.map((client, i) =>
      client.connect({ clientId: `c${i}`, clean: true }).catch(() => client.closed()),
    )
    // The primary process itself closes a connection that ends without data. By then the primary has read the earlier CONNECTs.
    await once(createConnection(node.mqttPort, '127.0.0.1').end(), 'close')
    for (const worker of workers) process.kill(worker, 'SIGKILL')
    await assert.doesNotReject(Promise.all(outcomes))
  })

  for (const workers of [1, 2]) {
    it(`logs that file descriptors are running low and keeps storing messages, with ${workers} worker(s)`, async () => {
      node = await BrokerProcess.withFlags(
        dataDir,
        { 'node.workers': String(workers) },
        { wrapper: LIMIT_OPEN_FILES },
      ).untilReady()
      const publisher = await connectClient('publisher')
      let refused = 0
      for (const name of names(200 * workers)) await connectClient(name).catch(() => refused++)
      assert.ok(refused > 0, 'no client was refused')
      await node.until(() => /may have 200 files open.*ulimit -n/.test(node.stderr))
      // Enough data to make the local store open new files.
      for (let i = 1; i <= 100; i++)
        await publisher.publishThrough(`large/${i}`, 'x'.repeat(500_000), {
          qos: 1,
          retain: true,
          messageId: i,
        })
      assert.equal((await node.ask<NodeStatusView>('/api/v1/status')).ready, true)
    })
  }

  it('keeps every session and message when the worker count grows and shrinks @ci', async () => {
    node = await BrokerProcess.withFlags(dataDir).untilReady()
    const first = await Promise.all(names(30).map(name => connectClient(name, false)))
    for (const [index, client] of first.entries()) {
      await client.subscribe(`to/${index}`, { qos: 1 })
      client.send({ cmd: 'disconnect' })
    }
    const publish = async (payload: string): Promise<void> => {
      const publisher = await connectClient('publisher')
      for (const index of names(30).keys())
        await publisher.publishThrough(`to/${index}`, payload, { qos: 1, messageId: index + 1 })
    }
    await publish('one')
    for (const { workers, former } of [
      { workers: 3, former: 0 },
      { workers: 1, former: 2 },
      { workers: 1, former: 0 },
    ]) {
      await node.stop()
      await start(workers)
      await untilRetired(node, former)
      await publish(`with ${workers}`)
      assert.deepEqual((await sessions()).filter(name => name !== 'publisher').length, 30)
    }
    for (const [index, clientId] of names(30).entries()) {
      const client = await RawClient.open(node.mqttPort, 5)
      assert.equal(
        (await client.connect({ clientId, clean: false, properties: EXPIRY })).sessionPresent,
        true,
      )
      const payloads: string[] = []
      while (payloads.length < 4) payloads.push((await client.take('publish')).payload.toString())
      assert.deepEqual(payloads, ['one', 'with 3', 'with 1', 'with 1'], `client ${index}`)
    }
  })

  it('is not ready after the worker count is lowered until the sessions of the removed worker can be resumed', async () => {
    await start(2)
    for (const name of names(10)) await connectClient(name, false)
    await node.stop()
    node = BrokerProcess.withFlags(dataDir)
    await node.until(() => node.adminUrl !== '')
    await until(async () => (await node.ask<{ ready: boolean }>('/ready')).ready)
    await Promise.all(names(10).map(name => connectClient(name, false)))
    await untilRetired(node, 1)
    assert.equal((await node.ask<{ ready: boolean }>('/ready')).ready, true)
  })

  it('runs without a usable TMPDIR, also in a deep data directory, and leaves no socket directory behind', async () => {
    const deep = join(dataDir, 'deep'.repeat(30))
    const socketDirs = async (): Promise<string[]> =>
      (await readdir(deep)).filter(name => name.startsWith('sockets-'))
    const startDeep = async (TMPDIR: string): Promise<void> => {
      node = await BrokerProcess.withFlags(deep, { 'node.workers': '2' }, { env: { TMPDIR } }).untilReady()
    }
    await startDeep(join(dataDir, 'missing'))
    const tree = processTree(node.pid)
    await node.stop('SIGKILL')
    await untilGone(tree)
    assert.equal((await socketDirs()).length, 1)
    await startDeep('/proc') // read-only even for root
    await Promise.all(names(10).map(name => connectClient(name)))
    // The list is complete once the workers have connected over their mesh sockets.
    await until(async () => (await sessions()).length >= 10)
    await node.stop()
    assert.deepEqual(await socketDirs(), [])
  })

  it('opens no mesh port with the embedded store', async function () {
    if (process.platform !== 'linux') this.skip()
    await start(2)
    const ports = await listeningPorts(processTree(node.pid))
    assert.deepEqual(ports, new Set([node.mqttPort, Number(new URL(node.adminUrl).port)]))
  })

  it('enforces a listener’s connectionsMax per worker if SO_REUSEPORT is unavailable', async () => {
    const listeners = [{ name: 'small', host: '127.0.0.1', port: 0, connectionsMax: 1 }]
    const env = { NODE_OPTIONS: `--import=${new URL('no-reuse-port.ts', import.meta.url).href}` }
    node = BrokerProcess.withFlags(
      dataDir,
      { 'node.workers': '2', 'mqtt.listeners': JSON.stringify(listeners) },
      { env },
    )
    await node.untilReady()
    const port = Number(new URL((await node.listenerUrls())[1] ?? '').port)
    const accepted: RawClient[] = []
    for (const clientId of names(10)) {
      const client = await RawClient.open(port, 5)
      await client.connect({ clientId }).then(
        () => accepted.push(client),
        () => client.closed(),
      )
    }
    assert.equal(accepted.length, 2)
  })

  it('hands over, closes and limits connections without socket internals', async () => {
    const env = { NODE_OPTIONS: `--import=${new URL('no-socket-internals.ts', import.meta.url).href}` }
    node = await BrokerProcess.withFlags(
      dataDir,
      { 'node.workers': '2' },
      { env, wrapper: LIMIT_OPEN_FILES },
    ).untilReady()
    await node.until(() => node.stderr.includes('unknown socket internals'))
    const replaced = await connectClient('twice')
    await connectClient('twice')
    await replaced.closed()
    let refused = 0
    for (const name of names(250)) await connectClient(name).catch(() => refused++)
    assert.ok(refused > 0 && refused < 100, `${refused} clients were refused`)
    await node.until(() => node.stderr.includes('may have 200 files open'))
  })

  it('stops all workers when the primary process is killed', async () => {
    await start(2)
    const tree = processTree(node.pid)
    assert.equal(tree.length, 3)
    await node.stop('SIGKILL')
    await untilGone(tree)
  })

  it('refuses to start with 65 workers, or on a port that is in use', async () => {
    const many = await runCli(['start', '--node.workers', '65', '--auth.anonymous'])
    assert.equal(many.code, 2)
    assert.match(many.stderr, /node\.workers .*got 65/)
    await start(2)
    const taken = await spawnCli([
      'start',
      '--node.workers',
      '2',
      '--node.dataDir',
      join(dataDir, 'other'),
      '--auth.anonymous',
      '--mqtt.host',
      '127.0.0.1',
      '--mqtt.port',
      String(node.mqttPort),
      '--admin.port',
      '0',
    ])
    assert.equal(taken.code, 1)
    assert.match(taken.stderr, /is in use by another process/)
  })
})

/** Returns the IPv4 TCP ports on which the processes listen. */
async function listeningPorts(pids: readonly number[]): Promise<Set<number>> {
  const files = new Set<string>()
  for (const pid of pids) {
    for (const fd of await readdir(`/proc/${pid}/fd`))
      files.add(await readlink(`/proc/${pid}/fd/${fd}`).catch(() => ''))
  }
  const rows = (await readFile('/proc/net/tcp', 'utf8')).split('\n').map(line => line.trim().split(/\s+/))
  const listening = rows.filter(row => row[3] === '0A' && files.has(`socket:[${row[9]}]`))
  return new Set(listening.map(([, local = '']) => parseInt(local.slice(-4), 16)))
}

/** Waits until `count` former workers, left over from a higher `node.workers`, have migrated their sessions and left the cluster. */
async function untilRetired(node: BrokerProcess, count: number): Promise<void> {
  // Former workers start only after the node is ready, so at first the member list does not show them.
  await node.until(() => (node.stderr.match(/"event":"worker\.retired"/g) ?? []).length === count)
  await until(async () => (await node.ask<NodeStatusView>('/api/v1/status')).cluster.members.length === 1)
}
