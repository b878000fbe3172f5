import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import type { QueuesView } from '../../src/schemas/admin/queues.ts'
import { withAclFile } from '../auth/acl-files.ts'
import { until } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'

const ALLOW = '{allow, all, all, ["#", "$queue/#"]}.'
const DENY = '{deny, {clientid, "denied"}, subscribe, ["$queue/jobs"]}.'
const TOKEN = 'the-admin-token-of-this-test-node'
const ACK_TOPIC = '$queue/jobs/$ack'

describe('an acknowledgement on a topic for a message that the client does not hold', function () {
  this.timeout(60_000)

  /** Calls `use` once the client `denied` has received the first of two messages and lost its access. */
  function withDeniedConsumer(
    use: (scene: {
      denied: RawClient
      connect: (clientId: string, options?: object) => Promise<RawClient>
      properties: object
      messageCount: () => Promise<number | undefined>
    }) => Promise<void>,
  ): Promise<void> {
    return withAclFile(ALLOW, async aclFile => {
      const config = {
        auth: { anonymous: true, aclFile, aclFormat: 'emqx' },
        admin: { port: 0, token: TOKEN },
        queues: { declared: [{ name: 'jobs', ackTopics: true, inflightMax: 1 }] },
      }
      const mesh = await RealMesh.start({ store: 'shared', nodeIds: ['node-0'], config })
      const connect = async (clientId: string, options: object = {}): Promise<RawClient> => {
        const client = await RawClient.open(Number(mesh.node(0).mqttAddress.split(':').at(-1)), 5)
        await client.connect({ clientId, ...options })
        return client
      }
      const messageCount = async (): Promise<number | undefined> => {
        const headers = { authorization: `Bearer ${TOKEN}` }
        const response = await fetch(`${mesh.node(0).adminUrl}/api/v1/queues`, { headers })
        const { queues } = (await response.json()) as QueuesView
        return queues[0]?.status?.messages
      }
      try {
        const denied = await connect('denied')
        for (const payload of ['first', 'second'])
          await denied.publishThrough('$queue/jobs/a', payload, { qos: 1 })
        await denied.subscribe('$queue/jobs', { qos: 1 })
        const firstId = String((await denied.take('publish')).properties?.userProperties?.['message-id'])
        await writeFile(aclFile, `${DENY}\n${ALLOW}`)
        await mesh.node(0).reload()
        const secondId = firstId.replace(/^\d+/, position => String(Number(position) + 1))
        await use({
          denied,
          connect,
          properties: { userProperties: { 'message-id': secondId } },
          messageCount,
        })
      } finally {
        await mesh.close()
      }
    })
  }

  async function acknowledge(client: RawClient, properties: object): Promise<number | undefined> {
    client.publish(ACK_TOPIC, '', { qos: 1, messageId: 9, properties })
    return (await client.take('puback')).reasonCode
  }

  it('is refused if the client may not read the queue', () =>
    withDeniedConsumer(async ({ denied, properties, messageCount }) => {
      assert.equal(await acknowledge(denied, properties), 0x87)
      assert.equal(await messageCount(), 2)
    }))

  it('has no effect as the will of such a client', () =>
    withDeniedConsumer(async ({ connect, properties, messageCount }) => {
      await connect('denied', { will: { topic: ACK_TOPIC, payload: 'x', qos: 1, properties } })
      // A takeover publishes the will, and the will precedes the client's next message.
      await (await connect('denied')).publishThrough('$queue/jobs/a', 'third', { qos: 1 })
      assert.equal(await messageCount(), 3)
    }))

  it('completes the message if the client may read the queue, even without a subscription', () =>
    withDeniedConsumer(async ({ connect, properties, messageCount }) => {
      assert.equal(await acknowledge(await connect('permitted'), properties), 0)
      await until(async () => (await messageCount()) === 1)
    }))
})
