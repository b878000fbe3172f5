/** DYNSEC_FILES sets the number of generated files; the first 16 cover every combination of defaults. */
import assert from 'node:assert/strict'
import { globSync, realpathSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { delimiter } from 'node:path'
import * as fc from 'fast-check'
import { DYNSEC_ACTIONS } from '../../core/directory/dynsec-rule.ts'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { readImport } from '../../cli/directory/read-import.ts'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'
import type { NodeAddress } from '../data-tools/sample-data.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import {
  addUser,
  allow,
  change,
  leaveSession,
  login,
  loginCode,
  mayPublish,
  PASSWORD,
  PERSISTENT,
} from './support.ts'

const FILES = Number(process.env['DYNSEC_FILES'] ?? 16)
const TOPICS = ['a', 'a/b', 'a/c', 'a/b/c', 'b/b', '$app/b']
const SHARED = ['$share/g/a/#', '$share/g/a/b', '$share/h/a/#', '$share/g/#']
const FILTERS = ['a', 'a/b', '$app/b', '#', '+/#', 'a/#', 'a/+', '+/b', 'a/+/#', '$app/#', ...SHARED]
const PATTERNS = [...FILTERS, '#', 'a/#', '+', '+/+/#', '$share/#', '$share/+/a/#', '$share/g/+/b']
const ROLES = ['Z', 'a', 'authenticated', 'b']
const USERS = ['ann', 'bob']

const priority = fc.constantFrom(undefined, -1, 0, 1, 2)
const assigned = (key: string, names: string[], minLength = 0) =>
  fc
    .shuffledSubarray(names, { minLength })
    .chain(chosen => fc.tuple(...chosen.map(name => fc.record({ [key]: fc.constant(name), priority }))))
const acls = fc
  .uniqueArray(
    fc.record({
      acltype: fc.constantFrom(...DYNSEC_ACTIONS, 'subscribePattern', 'publishClientReceive'),
      topic: fc.constantFrom(...PATTERNS),
      allow: fc.constantFrom(true, true, false),
      priority,
    }),
    { minLength: 4, maxLength: 16, selector: ({ acltype, topic }) => acltype + topic },
  )
  // The import refuses these denials, which match no topic in Mosquitto either.
  .map(list =>
    list.filter(
      ({ acltype, topic, allow }) => allow || !(acltype.startsWith('publish') && topic.startsWith('$share/')),
    ),
  )
const contents = fc.record({
  roles: fc.tuple(...ROLES.map(name => fc.record({ rolename: fc.constant(name), acls }))),
  clients: fc.tuple(
    ...USERS.map(name => fc.record({ username: fc.constant(name), roles: assigned('rolename', ROLES, 1) })),
  ),
  groups: fc.tuple(
    ...['two', 'one'].map(name =>
      fc.record({
        groupname: fc.constant(name),
        roles: assigned('rolename', ROLES, 1),
        clients: assigned('username', USERS),
      }),
    ),
  ),
})

describe("an imported file of Mosquitto's dynamic security plugin", function () {
  this.timeout(60_000 + FILES * 10_000)
  const { path, configOf, start } = inProcessNodes()
  // `from-mosquitto` sets `refuseUnreadable` too.
  const startNode = () =>
    start(configOf('a', { auth: { directory: true, anonymous: true, refuseUnreadable: false } }))
  const startMosquitto = () =>
    Mosquitto.start([
      'set_tcp_nodelay true',
      `plugin ${pluginFile()}`,
      `plugin_opt_config_file ${path('dynsec.json')}`,
    ])

  /** Adds passwords and the user `feeder`, who may publish anything, and imports the result. */
  async function importFile(
    node: NodeAddress,
    file: { roles: object[]; clients: object[] } & Record<string, unknown>,
  ) {
    const [, , , salt, password] = (await hashPassword(PASSWORD, 101)).split('$')
    const send = TOPICS.map(topic => ({ acltype: 'publishClientSend', topic, allow: true }))
    const clients = [...file.clients, { username: 'feeder', roles: [{ rolename: 'feeder' }] }]
    const whole = {
      ...file,
      roles: [...file.roles, { rolename: 'feeder', acls: send }],
      clients: clients.map(client => ({ ...client, salt, password, iterations: 101 })),
    }
    await writeFile(path('dynsec.json'), JSON.stringify(whole))
    const { roles, users } = await readImport({ format: 'dynsec', file: path('dynsec.json') }, new Set())
    for (const [name, role] of roles) await change(node, 'PUT', `roles/${name}`, role)
    for (const [name, user] of users) await change(node, 'PUT', `users/${name}`, user)
  }

  it('decides every publish, subscription, delivery and unsubscription as the plugin does', async () => {
    const node = await startNode()
    const seen: string[] = []
    type Contents = typeof contents extends fc.Arbitrary<infer T> ? T : never
    const samples = await fc.sample<Contents>(contents, { numRuns: FILES, seed: 1, plugins: [fc.unbiased()] })
    for (const [index, generated] of samples.entries()) {
      const defaults = ['publishClientSend', 'publishClientReceive', 'subscribe', 'unsubscribe'].map(
        (name, bit) => [name, (index >> bit) % 2 === 1 || (index % 3 === 0 ? undefined : false)] as const,
      )
      const file = { ...generated, anonymousGroup: 'one', defaultACLAccess: Object.fromEntries(defaults) }
      await importFile(node, file)
      const mosquitto = await startMosquitto()
      const expected = await decisions({ ...node, mqttPort: mosquitto.port }).finally(() => mosquitto.close())
      assert.deepEqual(await decisions(node), expected, JSON.stringify(file))
      seen.push(...expected)
    }
    for (const outcome of [
      /sends .* true/,
      /sends .* false/,
      /\$share.* SUBACK 135/,
      /\$share.*\[a/,
      /leave: false/,
    ])
      assert(
        seen.some(line => outcome.test(line)),
        `no file led to ${outcome.source}`,
      )
  })

  const reader = (topic: string, more: object = {}) => ({
    defaultACLAccess: { publishClientReceive: true, unsubscribe: true },
    roles: [{ rolename: 'reader', acls: [{ acltype: 'subscribePattern', topic, allow: true }], ...more }],
    clients: [{ username: 'ann', roles: [{ rolename: 'reader' }] }],
  })

  async function granted(node: NodeAddress, filters: string[], clientId = 'ann'): Promise<string[]> {
    const client = await login(node, 'ann', { clientId })
    const suback = await client.subscribe(filters.map(topic => ({ topic, qos: 0 })))
    await client.disconnect()
    return filters.filter((_, index) => suback.granted[index] === 0)
  }

  it('follows version 2.1 in placeholders, and in wildcards that do not cover $', async () => {
    const node = await startNode()
    await importFile(node, reader('+/%c/x%u/#', { allowwildcardsubs: true }))
    const filters = ['a/ann/x%u', 'a/ann/xann', 'a/+/x%u', '$SYS/ann/x%u', '$share/ann/x%u/a']
    assert.deepEqual(await granted(node, filters), ['a/ann/x%u'])
    assert.deepEqual(await granted(node, filters, '+'), [])
  })

  it('reads keys in any letter case, as the plugin does', async () => {
    const node = await startNode()
    const Roles = [{ roleName: 'reader' }]
    const clients = [
      { username: 'ann', clientId: 'lamp', Roles },
      { username: 'bob', Disabled: true, disabled: false, Roles },
    ]
    await importFile(node, { ...reader('a'), clients })
    const outcomes = async (broker: NodeAddress) => [
      (await loginCode(broker, 'ann')) === 0,
      (await loginCode(broker, 'bob')) === 0,
      await granted(broker, ['a', 'b'], 'lamp'),
    ]
    const mosquitto = await startMosquitto()
    const expected = await outcomes({ ...node, mqttPort: mosquitto.port }).finally(() => mosquitto.close())
    assert.deepEqual(expected, [false, false, ['a']])
    assert.deepEqual(await outcomes(node), expected)
  })

  it('refuses the subscriptions of a user without roles', async () => {
    const node = await startNode()
    await importFile(node, { ...reader('#'), clients: [{ username: 'ann' }] })
    assert.deepEqual(await granted(node, ['a']), [])
  })

  it('combines with ordinary roles, and loses its backlog with its role', async () => {
    const node = await startNode()
    await importFile(node, reader('a/#'))
    await change(node, 'PUT', 'roles/extra', { acl: [allow('b/#')] })
    await addUser(node, 'ann', { roles: ['reader', 'extra'] })
    assert.deepEqual(await granted(node, ['a/b', 'b/b', 'c', '$share/g/a/b']), ['a/b', 'b/b'])
    for (const filter of ['a/b', 'b/b']) await leaveSession(node, 'ann', filter)
    const feeder = await login(node, 'feeder')
    for (const topic of ['a/b', 'b/b']) assert(await mayPublish(feeder, topic))
    await change(node, 'PATCH', 'users/ann', { roles: ['extra'] })
    assert.equal((await (await login(node, 'ann', PERSISTENT)).take('publish')).topic, 'b/b')
  })
})

/** Returns a line for each decision of the broker. */
async function decisions(broker: NodeAddress): Promise<string[]> {
  const lines: string[] = []
  const feeder = await login(broker, 'feeder')
  for (const user of [...USERS, '']) {
    const sender = await login(broker, user)
    for (const topic of TOPICS) lines.push(`${user} sends ${topic} ${await mayPublish(sender, topic)}`)
    await sender.disconnect()
    for (const filter of FILTERS) {
      const client = await login(broker, user)
      const [subscribed] = (await client.subscribe(filter)).granted as number[]
      for (const topic of TOPICS) feeder.publish(topic, topic)
      await feeder.settle()
      const received = await client.drainPayloads()
      client.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: [filter] })
      const [unsubscribed] = (await client.take('unsuback')).granted
      lines.push(
        `${user} ${filter} SUBACK ${subscribed} [${received.join()}] may leave: ${unsubscribed !== 0x87}`,
      )
      await client.disconnect()
    }
  }
  await feeder.disconnect()
  return lines
}

/** Finds the plugin beside an installed or an unpacked Mosquitto. */
function pluginFile(): string {
  const folders = (process.env['PATH'] ?? '').split(delimiter)
  const [file] = globSync(
    folders.map(folder => `${folder}/../{,usr/}lib*/{,*/}mosquitto_dynamic_security.so`),
  )
  return realpathSync(file ?? assert.fail('mosquitto_dynamic_security.so was not found'))
}
