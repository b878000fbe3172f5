import assert from 'node:assert/strict'
import { ClientAcl } from '../../../src/auth/client-acl.ts'
import { ClientRules } from '../../../src/auth/client-rules.ts'
import { aclOf } from '../../auth/acl-files.ts'
import { MigrationCluster, type MigrationNode } from '../../support/migration-cluster.ts'
import type { MemoryClient } from '../support/memory-stream.ts'

const FILES = {
  emqx: `{deny, {user, "display"}, all, ["open/denied"]}. {allow, {user, "display"}, all, ["named"]}.
    {allow, all, all, ["own/\${username}", "open/#"]}. {deny, all}.`,
  mosquitto: 'user display\ntopic deny open/denied\ntopic named\npattern own/%u\npattern open/#',
}
const TOPICS = ['open/denied', 'named', 'own/display', 'open/a']

for (const format of ['emqx', 'mosquitto'] as const)
  describe(`an unverified user name, with an ACL file in the format ${format}`, () => {
    let cluster: MigrationCluster
    let a: MigrationNode
    let b: MigrationNode
    let rules: ClientRules

    beforeEach(async () => {
      rules = new ClientRules([await aclOf(format, FILES[format])])
      cluster = new MigrationCluster()
      ;[a, b] = (await cluster.start(['a', 'b'])) as [MigrationNode, MigrationNode]
      for (const node of [a, b]) node.broker.setAccess({ rules })
    })

    async function connect(
      node: MigrationNode,
      clientId: string,
      fields: object = {},
    ): Promise<MemoryClient> {
      const client = cluster.acknowledging(node.dial(clientId, fields))
      await cluster.advance(200)
      return client
    }

    async function subscribe(client: MemoryClient): Promise<void> {
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'open/#', qos: 1 }] })
      await cluster.advance(200)
    }

    async function publishAll(client: MemoryClient): Promise<unknown[]> {
      for (const [index, topic] of TOPICS.entries())
        client.send({
          cmd: 'publish',
          topic,
          payload: '',
          qos: 1,
          messageId: index + 1,
          retain: false,
          dup: false,
        })
      await cluster.advance(500)
      return client.of('puback').map(({ reasonCode }) => reasonCode === 0x87)
    }

    it('matches denials, also for its will, and gains no right', async () => {
      const watcher = await connect(b, 'watcher')
      await subscribe(watcher)
      const will = { topic: 'open/denied', payload: 'x', qos: 1 }
      const refused = await connect(a, 'x', { username: 'display', will })
      assert.equal(refused.of('connack')[0]?.reasonCode, 0x87)
      const display = await connect(a, 'x', { username: 'display' })
      assert.deepEqual(await publishAll(display), [true, true, true, false])
      display.vanish()
      await cluster.advance(1000)
      assert.deepEqual(
        watcher.of('publish').map(({ topic }) => topic),
        ['open/a'],
      )
    })

    it('stays with an offline session that migrates, until the client sends another name', async () => {
      const display = await connect(a, 'x', { username: 'display' })
      await subscribe(display)
      display.vanish()
      assert.ok(await cluster.settled(a.transfer.offer('x', b.nodeId, 3600)))
      await cluster.advance(3000)
      await publishAll(await connect(a, 'first'))
      const renamed = await connect(b, 'x', { username: 'other' })
      await publishAll(await connect(a, 'second'))
      assert.deepEqual(
        renamed.of('publish').map(({ topic }) => topic),
        ['open/a', 'open/denied', 'open/a'],
      )
    })

    it('is stored together with the ACL of a token that names no user', () => {
      const client = { clientId: 'x', username: undefined }
      const own = rules.claim('display', {
        rules: ClientAcl.parse({ all: ['open/#', 'token'] }, client),
      })?.rules
      assert.ok(typeof own === 'object')
      const rights = rules.rightsOf(client, rules.restoreAcl(own.serialize()))
      assert.deepEqual(
        [...TOPICS, 'token'].filter(topic => rights?.mayRead(topic)),
        ['open/a', 'token'],
      )
    })
  })
