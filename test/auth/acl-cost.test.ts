import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { RE2JS } from 're2js'
import { ClientAcl } from '../../src/auth/client-acl.ts'
import { CachedRights } from '../../src/auth/client-rules.ts'
import { sharedAclOf, sourcesOf } from '../../src/auth/directory/shared-acl.ts'
import { ClientConditions, nameMatches } from '../../src/auth/emqx/client-conditions.ts'
import { RuleMatcher } from '../../src/auth/matcher/rule-matcher.ts'
import { aclOf } from './acl-files.ts'
import type { RuleSource } from '../../src/auth/rule-source.ts'

const FEW = 10
const MANY = 1000
/** No rule can be examined, and no list or set built, without one of these. */
const COUNTED = [
  [Map.prototype, 'get'],
  [Set.prototype, 'has'],
  [Array.prototype, 'push'],
  [String.prototype, 'split'],
  [String.prototype, 'startsWith'],
  [RE2JS.prototype, 'test'],
] as const

/** Returns how often the action calls a counted method, or reads a name of the client. */
function workOf(action: () => void, reads: { count: number }): number {
  const originals = COUNTED.map(([owner, name]) => Reflect.get(owner, name) as () => unknown)
  COUNTED.forEach(([owner, name], index) =>
    Reflect.set(owner, name, function (this: unknown, ...values: unknown[]) {
      reads.count++
      return Reflect.apply(originals[index]!, this, values) as unknown
    }),
  )
  reads.count = 0
  try {
    action()
    return reads.count
  } finally {
    COUNTED.forEach(([owner, name], index) => Reflect.set(owner, name, originals[index]))
  }
}

/** Returns the work for a client's first operations, and for later ones with other topics. */
function costsOf(sources: readonly RuleSource[]): { connect: number; message: number } {
  const reads = { count: 0 }
  const client = new Proxy(
    { clientId: 'lamp', username: 'ops' },
    { get: (names, key) => (reads.count++, Reflect.get(names, key) as unknown) },
  )
  let rights: CachedRights
  const use = (topic: string): void =>
    assert.ok(rights.mayWrite(topic, 1, false) && rights.mayRead(topic), `${topic} must be allowed`)
  const connect = workOf(() => {
    rights = new CachedRights(sources, client)
    assert.ok(rights.maySubscribe('d/+/state') && rights.mayReadSome('d/+/state'))
    use('d/lamp/will')
  }, reads)
  return { connect, message: workOf(() => use('d/lamp/state'), reads) }
}

type Form = (numbers: number[]) => Promise<readonly RuleSource[]> | readonly RuleSource[]

function emqx(rule: (k: number) => string): Form {
  return async numbers => [
    await aclOf('emqx', `${numbers.map(k => `{${rule(k)}}.\n`).join('')}{allow, all}.`),
  ]
}

function mosquitto(lines: (k: number) => string): Form {
  return async numbers => [await aclOf('mosquitto', `${numbers.map(lines).join('\n')}\npattern d/#`)]
}

function entries(action: string, topic: (k: number) => string, numbers: number[]): object[] {
  return numbers.map(k => ({ permission: k % 2 === 0 ? 'allow' : 'deny', action, topic: topic(k) }))
}

const ALLOW = { permission: 'allow', action: 'all', topic: 'd/#' }

const FORMS: Record<string, Form> = {
  'user names': emqx(k => `deny, {user, "u${k}"}, all, ["#"]`),
  'client ids': emqx(k => `deny, {client, "c${k}"}, all, ["d/#"]`),
  'allowed addresses': emqx(k => `allow, {ipaddr, "10.0.0.0/${k}"}, all, ["#"]`),
  'denied addresses': emqx(k => `deny, {ipaddr, "10.0.0.0/${k}"}, {publish, [{qos, 2}]}, ["#"]`),
  "'and' with a common part": emqx(k => `deny, {'and', [{user, "ops"}, {client, "c${k}"}]}, all, ["#"]`),
  "'or' with a common part": emqx(k => `deny, {'or', [{user, "ops"}, {client, "c${k}"}]}, all, ["d/${k}/#"]`),
  'patterns with a prefix': emqx(k => `deny, {client, {re, "^l\\\\.${k}-(a|b)$"}}, all, ["#"]`),
  'patterns with a prefix in a group': emqx(k => `deny, {client, {re, "^(l${k}-[0-9]+)$"}}, all, ["#"]`),
  'patterns with a prefix in a group before alternatives': emqx(
    k => `deny, {client, {re, "^(l${k})-(a|b)$"}}, all, ["#"]`,
  ),
  'patterns with a prefix after \\A': emqx(k => `deny, {client, {re, "\\\\Al${k}-"}}, all, ["#"]`),
  'one pattern and many topics': emqx(k => `deny, {user, {re, "p"}}, all, ["d/${k}/#"]`),
  'topics for all clients': emqx(k => `deny, all, all, ["d/${k}/#", "+/+/${k}"]`),
  placeholders: emqx(k => `deny, all, all, ["d/\${clientid}/${k}", "\${username}/${k}/#"]`),
  'placeholders inside a level': emqx(k => `deny, all, all, ["d/\${clientid}-${k}-\${username}/#"]`),
  'exact filters': emqx(k => `deny, all, all, [{eq, "d/${k}/#"}]`),
  "Mosquitto's users": mosquitto(k => `user u${k}\ntopic deny #`),
  "Mosquitto's topics": mosquitto(k => `user ops\ntopic write d/${k}/#\ntopic deny e/${k}`),
  "Mosquitto's patterns": mosquitto(k => `pattern deny d/%c/${k}/#`),
  'a role': numbers =>
    sourcesOf([sharedAclOf([...entries('all', k => `d/\${clientid}/${k}`, numbers), ALLOW])]),
  'a dynsec role': numbers => {
    const actions = ['publishClientSend', 'publishClientReceive', 'subscribePattern']
    const rules = actions.flatMap(action => [
      ...entries(action, k => `e/${k}/#`, numbers),
      { ...ALLOW, action },
    ])
    return sourcesOf([sharedAclOf(rules)])
  },
  'many roles': numbers =>
    sourcesOf([...entries('all', k => `d/${k}/#`, numbers), ALLOW].map(rule => sharedAclOf([rule]))),
  'many dynsec roles': numbers =>
    sourcesOf(
      [...entries('', k => `e/${k}/#`, numbers), ALLOW].map(rule =>
        sharedAclOf(['publishClientSend', 'subscribePattern'].map(action => ({ ...rule, action }))),
      ),
    ),
  'a per-client ACL': numbers => [
    ClientAcl.parse([...entries('all', k => `d/${k}/#`, numbers), ALLOW], {
      clientId: 'lamp',
      username: 'ops',
    }),
  ],
}

describe('the cost of an ACL check', () => {
  const costsWith = async (form: Form, count: number) =>
    costsOf(await form(Array.from({ length: count }, (_, k) => k)))

  for (const [name, form] of Object.entries(FORMS))
    it(`does not grow with rules for other clients or topics: ${name}`, async () => {
      const [few, many] = [await costsWith(form, FEW), await costsWith(form, MANY)]
      // A login reads the user's list of roles anyway, and a SUBSCRIBE may do so.
      assert.ok(
        (name.endsWith('roles') || many.connect <= 2 * few.connect) && many.message <= 2 * few.message,
        JSON.stringify({ few, many }),
      )
    })

  const ruleOf =
    (permission: string, action: string): Form =>
    numbers =>
      sourcesOf([sharedAclOf(numbers.map(k => ({ permission, action, topic: `d/${k}/+` })))])
  for (const [name, form] of Object.entries({
    readable: ruleOf('allow', 'all'),
    'write-only': ruleOf('allow', 'publish'),
    denied: ruleOf('deny', 'all'),
    dynsec: ruleOf('allow', 'subscribePattern'),
  }))
    it(`does not grow for a wildcard subscription above many ${name} topics`, async () => {
      const work = []
      for (const count of [FEW, MANY]) {
        const sources = await form(Array.from({ length: count }, (_, k) => k))
        const rights = new CachedRights(sources, { clientId: 'lamp', username: 'ops' })
        const isReadable = name === 'readable' || name === 'dynsec'
        const subscribe = (): void => {
          rights.maySubscribe('d/+/state')
          assert.equal(rights.mayReadSome('d/+/state'), isReadable)
        }
        work.push(workOf(subscribe, { count: 0 }))
      }
      assert.ok(work[1]! <= 2 * work[0]!, work.join())
    })

  it('includes patterns without a literal prefix only at connect', async () => {
    for (const form of [
      emqx(k => `deny, {client, {re, "-${k}$"}}, all, ["#"]`),
      emqx(k => `deny, {user, {re, "ops|${k}"}}, all, ["d/${k}/#"]`),
    ])
      assert.equal((await costsWith(form, MANY)).message, (await costsWith(form, FEW)).message)
  })

  it('includes no memory for each pair of the clients and topics of one rule', async () => {
    const listOf = (item: (k: number) => string) => Array.from({ length: 100 }, (_, k) => item(k)).join()
    const add = mock.method(RuleMatcher.prototype, 'add')
    const text = `{allow, {'or', [${listOf(k => `{user, "u${k}"}`)}]}, all, [${listOf(k => `"t${k}"`)}]}.`
    const acl = await aclOf('emqx', text).finally(() => mock.restoreAll())
    assert.equal(add.mock.callCount(), 100)
    const mayRead = (username: string) => new CachedRights([acl], { clientId: 'c', username }).mayRead('t7')
    assert.deepEqual(['u0', 'u99', 'u100'].map(mayRead), [true, true, false])
  })

  it('includes no memory per client for conditions that many clients meet', () => {
    const conditions = new ClientConditions()
    for (let k = 0; k < MANY; k++) conditions.idOf(nameMatches('username', `ops|${k}`, () => true))
    const [one, other] = ['a', 'b'].map(clientId => conditions.metBy({ clientId, username: 'ops' }))
    assert.equal(one?.size, MANY + 1)
    assert.equal(one, other)
  })
})
