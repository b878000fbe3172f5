import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { IPublishPacket } from 'mqtt-packet'
import { RawClient } from '../support/raw-client.ts'
import { dataDirectories } from './released.ts'
import { asExpected, readExpected, resume, type Expected, type ExpectedMessage } from './expected-data.ts'
import { outboxMessages, withMesh } from './stored-mesh.ts'

for (const release of readdirSync(dataDirectories)) {
  describe(`a two-node cluster started on a data directory written by release ${release}`, function () {
    this.timeout(60_000)
    let directory: string
    let expected: Expected

    before(async () => {
      directory = await mkdtemp(join(tmpdir(), 'grapevine-compat-'))
      await cp(join(dataDirectories, release), directory, { recursive: true })
      expected = await readExpected(directory)
    })

    after(() => rm(directory, { recursive: true, force: true }))

    /** Resumes a session that must exist, and asserts that it delivers exactly the messages in `waiting`. */
    const finds = async (
      port: number,
      clientId: string,
      waiting: readonly ExpectedMessage[],
      version?: 4 | 5,
    ) => {
      const { client, isPresent } = await resume(port, clientId, version)
      assert.equal(isPresent, true, `the session of ${clientId}`)
      assert.deepEqual(await takeAll(client, waiting.length), waiting)
    }

    it('restores sessions, queued messages, QoS 2 state, retained messages and the outbox on node-0 while node-1 is down', async () => {
      await withMesh(directory, 1, async ([port = 0], [adminUrl = '']) => {
        assert.equal(await outboxMessages(adminUrl), expected.outboxMessages)
        await finds(port, 'reader', expected.queued)
        await finds(port, 'old-reader', expected.queuedOld, 4)
        await finds(port, 'member', expected.shared)

        const { releasedId, sentId, sent } = expected.halfway
        const { client: halfway } = await resume(port, 'halfway')
        assert.equal((await halfway.take('pubrel')).messageId, releasedId)
        const again = await halfway.take('publish')
        assert.deepEqual([again.messageId, again.dup, asExpected(again)], [sentId, true, sent])

        const { client: publisher } = await resume(port, 'publisher')
        const messageId = expected.receivedId
        publisher.publish('queue/2', 'fourth', { qos: 2, dup: true, messageId })
        await publisher.take('pubrec')
        publisher.send({ cmd: 'pubrel', messageId })
        assert.equal((await publisher.take('pubcomp')).reasonCode ?? 0, 0)
        // The retransmitted message is not delivered again.
        await finds(port, 'reader', [])

        await findsRetained(port, expected.retained)
      })
    })

    it("delivers the messages in node-0's outbox, and the retained messages, to clients of node-1 when both nodes run", async () => {
      await withMesh(directory, 2, async ([, port = 0]) => {
        await finds(port, 'away', expected.away)
        await findsRetained(port, expected.retained)
      })
    })
  })
}

/** Waits for `count` messages, and also returns any further ones that the broker has sent. Acknowledges them all. */
async function takeAll(client: RawClient, count: number): Promise<ExpectedMessage[]> {
  const messages: ExpectedMessage[] = []
  const take = (message: IPublishPacket): void => {
    messages.push(asExpected(message))
    client.send({ cmd: message.qos === 2 ? 'pubrec' : 'puback', messageId: message.messageId ?? 0 })
  }
  while (messages.length < count) take(await client.take('publish'))
  for (const packet of await client.drain()) {
    if (packet.cmd === 'publish') take(packet)
    if (packet.cmd === 'pubrel') client.send({ cmd: 'pubcomp', messageId: packet.messageId ?? 0 })
  }
  return messages
}

async function findsRetained(port: number, retained: readonly ExpectedMessage[]): Promise<void> {
  const client = await RawClient.open(port, 5)
  await client.connect({ clientId: 'newcomer' })
  await client.subscribe('retained/#', { qos: 2 })
  const messages = await takeAll(client, retained.length)
  assert.deepEqual(
    messages.toSorted((a, b) => a.topic.localeCompare(b.topic)),
    retained,
  )
}
