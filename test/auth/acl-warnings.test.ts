import assert from 'node:assert/strict'
import type { DirectoryHead } from '../../core/ports/directory.ts'
import type { LogEventFields, Logger } from '../../core/ports/logger.ts'
import { UserEditor } from '../../src/auth/directory/record-editors.ts'
import { roleRecordFault } from '../../src/auth/directory/record-faults.ts'
import { configSchema } from '../../src/config/schema.ts'
import { fileFaults } from '../../src/node/wiring/file-faults.ts'
import { loadAccess } from '../../src/node/wiring/load-access.ts'
import { UserStores } from '../../src/node/wiring/user-stores.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { withAclFile } from './acl-files.ts'

const url = 'http://127.0.0.1/'
const TOKENS = { jwt: { jwks: url, usernameClaim: 'sub' } }
const SERVICE = { http: { authorize: { url } }, anonymous: true }
const OPEN = { anonymous: true }
/** Verifies user names, and supplies no ACLs. Its file is empty. */
const PASSWORDS = { passwordFile: '' }

/** Returns the warnings of `grapevine config check` about the ACL file as `LINES: TEXT`, or its refusal as `refused LINE: TEXT`. */
function warningsOf(aclFormat: string, text: string, sources: object): Promise<string[]> {
  return withAclFile('', passwordFile =>
    withAclFile(text, async aclFile => {
      const warnings: string[] = []
      const logger: Logger = {
        ...silentLogger,
        warn(_message, { lines, difference, problem }) {
          if (lines !== undefined) warnings.push([lines, difference ?? problem].join(': '))
        },
      }
      const auth = { ...(sources === PASSWORDS ? { passwordFile } : sources), aclFile, aclFormat }
      const faults = await fileFaults(configSchema.parse({ auth }), logger)
      return faults.length > 0 ? faults.map(fault => fault.replace(`${aclFile} line`, 'refused')) : warnings
    }),
  )
}

function itWarns(format: string, text: string, sources: object, ...expected: RegExp[]): void {
  it(`${expected.length === 0 ? 'accepts' : 'reports'} ${text.replaceAll('\n', ' ')} with ${JSON.stringify(sources)}`, async () => {
    const warnings = await warningsOf(format, text, sources)
    assert.equal(warnings.length, expected.length, warnings.join('\n'))
    for (const [index, pattern] of expected.entries()) assert.match(warnings[index]!, pattern)
  })
}

describe('the check of an acl.conf', () => {
  const rule = (text: string, sources: object, ...expected: RegExp[]): void =>
    itWarns('emqx', `${text}\n{deny, all}.`, sources, ...expected)

  rule('{allow, {user, "u"}, all, ["a/${username}/#"]}.\n{deny, all, all, ["#"]}.', PASSWORDS)
  rule('{allow, {user, "u"}, all, ["a"]}.', OPEN, /^1: a listener verifies no user names.* gains no right/)
  rule('{allow, all, all, ["${username}"]}.', OPEN, /^1: a listener verifies no user names/)
  rule(
    '{deny, all, publish, ["a/${username}"]}.',
    OPEN,
    /^1: .* denies everything from/,
    /^1: .* another name/,
  )
  rule('{deny, all, all, ["#"]}.', TOKENS, /^1: the rule overrides .* a token/)
  rule('{allow, all, all, ["a"]}.', TOKENS, /^1: the rule grants nothing to a client whose own ACL/)
  rule('{allow, all, all, ["a"]}.', { directory: true })
  rule('{allow, all, all, ["#"]}.', { directory: true }, /^1: .* roles do not mention/)
  rule(
    '{deny, {user, "u"}, all, ["#"]}.',
    { jwt: { jwks: url } },
    /^1: .* the claim sub/,
    /^1: the rule overrides/,
  )
  rule('{allow, {user, "acme:u"}, all, ["a"]}.', { directory: true, tenants: true }, /^1: .* tenant's users/)
  rule('{deny, all, all, ["#"]}.', SERVICE, /^1: .* overrides what the service/, /^2: .* even if the service/)
  itWarns('emqx', '{allow, all}.', SERVICE, /^1: .* "ignore" denies/)
  itWarns('emqx', '{allow, all}.', OPEN)
  itWarns('emqx', '{allow, all}.\n{deny, all, all, ["a"]}.', OPEN, /^refused 2: .* no rule after/)
  itWarns('emqx', '{allow, all}.\n{deny, all}.', OPEN, /^refused 2: .* no rule after/)
  itWarns('emqx', '{deny, all}.\n{deny, all, all, ["a"]}.\n{allow, all}.', OPEN, /^2,3: no rule after/)
  itWarns('emqx', '{deny, all}.\n{deny, all, all, ["a"]}.', { directory: true }, /^refused 2: /)
  rule(
    '{deny, {user, "acme:u"}, all, ["a"]}.',
    { directory: true, tenants: true },
    /^refused 1: .* give them a role/,
  )
  rule('{deny, {\'or\', []}, all, ["a"]}.', OPEN, /^refused 1: .* conditions is empty/)
  for (const [granted, denied] of [
    ['all, all, ["d/${clientid}/#"]', 'all, publish, ["d/${clientid}/config"]'],
    ['all, all, ["#"]', 'all, all, ["+/secret"]'],
    ['all, all, ["#"]', '{client, "c"}, all, ["#"]'],
    ['all, publish, ["a/#"]}. {allow, all, subscribe, ["a/#"]', 'all, all, ["a/b"]'],
  ])
    rule(`{allow, ${granted}}.\n{deny, ${denied}}.`, OPEN, /^refused 2: .* move this rule up/)
  rule('{allow, all, all, ["#"]}.\n{deny, all, all, ["#"]}.', OPEN)
  rule('{allow, all, subscribe, ["a/#"]}.\n{deny, all, all, ["a/#"]}.', OPEN)
  rule('{allow, all, subscribe, [{eq, "a/#"}]}.\n{deny, all, subscribe, ["a/#"]}.', OPEN)
  rule('{deny, all, publish, ["a/#"]}.\n{allow, all, publish, ["a/b"]}.', OPEN, /^2: an earlier rule/)
  rule('{allow, all, subscribe, ["$share/g/a"]}.', OPEN, /^1: .* without \$share/)
  rule('{deny, all, publish, ["caf%c3%a9"]}.', OPEN)
  rule(
    '{allow, all, all, ["a/#"]}.\n{deny, {client, "c"}, publish, ["a/b"]}.',
    OPEN,
    /^refused 2: .* an earlier rule/,
  )
  rule('{deny, all, all, ["a/b"]}.\n{allow, all, all, ["a/#"]}.', OPEN, /^1: .* wider subscription/)
  rule('{deny, all, all, ["$SYS/#", {eq, "#"}]}.\n{allow, all, all, ["#"]}.', OPEN)
  rule('{deny, all, subscribe, ["$share/g/a"]}.', OPEN, /^refused 1: .* without \$share/)
  rule('{allow, all, publish, ["$delayed/#"]}.', OPEN, /^1: .* needs a rule that allows TOPIC/)
  rule('{deny, all, publish, ["$delayed/#"]}.', OPEN, /^1: the rule denies delayed publishing/)
  rule('{allow, all, all, ["$SYS/#"]}.', OPEN, /^1: no client can publish below \$SYS/)
  rule('{deny, all, publish, [{eq, "a/#"}]}.', OPEN, /^refused 1: .* the rule matches no operation/)
  rule('{deny, all, all, []}.', OPEN, /^refused 1: .* the list of topics is empty/)
  rule('{allow, all, {subscribe, [{retain, false}]}, ["a"]}.', OPEN, /^1: retain has no effect/)
  rule('{allow, all, all, ["a/%c"]}.', OPEN, /^1: %u and %c are replaced/)
  for (const topic of ['"a-%c"', '"${clientid"', '{eq, "${clientid}"}'])
    rule(`{deny, all, all, [${topic}]}.`, OPEN, /^refused 1: .* a placeholder is taken as literal text/)
})

describe("the check of Mosquitto's ACL file", () => {
  itWarns('mosquitto', 'topic a\nuser u\ntopic $SYS/#\npattern %u/%c', PASSWORDS)
  itWarns('mosquitto', 'user u\ntopic deny write keys/1', PASSWORDS, /^refused 2: .* only one access type/)
  itWarns('mosquitto', 'pattern deny "keys/1"', PASSWORDS, /^refused 1: .* remove the quotes/)
  itWarns('mosquitto', 'user u # ops\ntopic deny keys/1', PASSWORDS, /^refused 2: .* a line of its own/)
  itWarns('mosquitto', 'user u\ntopic read "a"', PASSWORDS, /^2: .* remove the quotes/)
  itWarns('mosquitto', 'user desk#2\ntopic deny reading room/1\ntopic deny read', PASSWORDS)
  itWarns(
    'mosquitto',
    'topic a\nuser u\ntopic b\npattern %u',
    OPEN,
    /^3,4: a listener verifies no user names/,
  )
  itWarns('mosquitto', 'pattern read a\nuser u\npattern #', PASSWORDS, /^3: .* applies to all clients/)
  itWarns(
    'mosquitto',
    'topic deny a\npattern #',
    PASSWORDS,
    /^refused 1: .* only to clients without a user name/,
  )
  itWarns('mosquitto', 'topic deny a/b\ntopic a/#', PASSWORDS, /^1: .* only to clients without a user name/)
  itWarns('mosquitto', 'topic a/%u', OPEN, /^1: %c and %u are literal text/)
  itWarns('mosquitto', 'pattern #\npattern deny a/${clientid}', OPEN, /^refused 2: .* is literal text/)
  itWarns('mosquitto', 'topic deny a/%u', OPEN, /^refused 1: .* %c and %u are literal text/)
  itWarns('mosquitto', 'pattern a/${clientid}', OPEN, /^1: .* is literal text/)
  itWarns('mosquitto', 'topic deny $share/g/#', OPEN, /^refused 1: .* without \$share/)
  itWarns('mosquitto', 'topic write $SYS/a', OPEN, /^1: no client can publish/)

  describe("for a pattern deny under a user's own grant", () => {
    const refusal = /^refused 1: .* the grant in line 3 takes precedence .* add a topic deny line/
    for (const text of [
      'pattern deny d/secret\nuser u\ntopic d/#',
      'pattern deny d/%u/config\nuser u\ntopic d/u/#',
      'pattern deny d/%c/config\nuser u\ntopic d/lamp/#\npattern other/%c/#',
      'pattern deny +/secret/#\nuser u\ntopic read d/#\ntopic deny d/secret/1',
    ])
      itWarns('mosquitto', text, PASSWORDS, refusal)
    for (const text of [
      'pattern deny +/secret\nuser u\ntopic d/#\ntopic deny d/secret',
      'pattern deny d/%u/config\nuser u\ntopic d/other/#',
      'pattern deny d/%c/config\npattern d/%c/#\nuser admin\ntopic #',
      'pattern deny #\nuser u\ntopic d/#',
      'pattern deny $SYS/#\nuser u\ntopic #\ntopic read $SYS/#',
      'pattern deny d/secret\ntopic d/#',
    ])
      itWarns('mosquitto', text, PASSWORDS)
    for (const sources of [TOKENS, { directory: true }])
      itWarns('mosquitto', 'pattern deny d/secret\nuser u\ntopic d/#', sources)
  })
})

describe('the check of settings that come from EMQX', () => {
  /** Returns the lines about differences, as `LEVEL: TEXT`. */
  function differencesOf(auth: object, tls = {}): Promise<string> {
    return withAclFile('{deny, all}.', async aclFile => {
      const lines: string[] = []
      const log = (level: string) => (message: string, fields: LogEventFields) => {
        if (fields.event === 'auth.emqx-differs') lines.push(`${level}: ${message}`)
      }
      const config = configSchema.parse({ auth: 'aclFormat' in auth ? { ...auth, aclFile } : auth })
      const logger = { ...silentLogger, info: log('info'), warn: log('warn') }
      const ports = { clock: new SystemClock(), random: new SystemRandom(), logger }
      await loadAccess({ ...config, mqtt: { ...config.mqtt, tls: { ...config.mqtt.tls, ...tls } } }, ports)
      return lines.join('\n')
    })
  }

  it('names the differences of each source that is in use, without a warning', async () => {
    for (const [auth, expected] of [
      [TOKENS, /^info: auth.jwt: .*wrongly signed.*is_superuser/m],
      [TOKENS, /^info: .*per-client ACL.*qos/m],
      [{ http: { url } }, /^info: auth.http.url: .*clientid_override/m],
      [SERVICE, /^info: auth.http.authorize: .*ignore[^\n]*$/],
      [{ http: { url, authorize: { url }, format: 'go-auth-json' } }, /^$/],
      [{ directory: true }, /^$/],
    ] as const) {
      const differences = await differencesOf(auth)
      assert.match(differences, expected)
      assert.doesNotMatch(differences, /^warn/m)
    }
  })

  it('warns that a denied subscription is granted, if clients have only their own ACLs', async () => {
    for (const auth of [TOKENS, { http: { url } }, { ...TOKENS, aclFormat: 'emqx' }])
      assert.match(
        await differencesOf({ ...auth, refuseUnreadable: false }),
        /^warn: .*remove auth.refuseUnreadable/m,
      )
    for (const others of [{ directory: true }, SERVICE])
      assert.doesNotMatch(await differencesOf({ ...TOKENS, ...others, refuseUnreadable: false }), /^warn/m)
  })

  it('warns that a certificate replaces the credentials in CONNECT', async () => {
    const tls = { clientCaFile: 'ca.pem' }
    for (const auth of [TOKENS, { http: { url } }, { aclFormat: 'emqx', anonymous: true }])
      assert.match(await differencesOf(auth, tls), /^warn: .*leave certificate out of auth.order/m)
    for (const auth of [{ ...TOKENS, order: ['jwt'] }, { directory: true }])
      assert.doesNotMatch(await differencesOf(auth, tls), /certificate/)
  })
})

describe('the check of a role', () => {
  const deny = (topic: string, action = 'all') => ({ permission: 'deny', action, topic })
  const allow = (topic: string, action = 'all') => ({ permission: 'allow', action, topic })

  it('refuses to write a denial that cannot work, and names the rule and the remedy', () => {
    for (const [rule, remedy] of [
      [deny('$share/g/a'), /remove that prefix/],
      [deny('$share/g/a', 'publishClientReceive'), /remove that prefix/],
      [deny('eq a/#', 'publish'), /remove its eq/],
      [deny('eq a/${username}'), /not in an eq/],
      [deny('a/%u'), /write \$\{username\}/],
      [deny('a/%c', 'subscribeLiteral'), /Literal rule/],
      [deny('own/${clientid}/config', 'publish'), /move this rule up/],
      [{ permission: 'deny', action: 'all', topics: [] }, /is empty/],
    ] as const) {
      const fault = roleRecordFault({ acl: [allow('own/${clientid}/#'), rule] }) ?? ''
      assert.match(fault, /^rule 2, .*: the denial cannot work/)
      assert.match(fault, remedy)
    }
  })

  it('accepts the denials that work, and a grant that does not', () => {
    const acl = [
      deny('$share/g/a', 'subscribePattern'),
      deny('a/${username}/b'),
      allow('a/#', 'subscribe'),
      { ...allow('r', 'publish'), retain: false },
      deny('a/#'),
      deny('r', 'publish'),
      allow('$share/g/a'),
      deny('#'),
    ]
    assert.equal(roleRecordFault({ acl }), undefined)
  })

  it('lets an operator disable a user whose stored ACL has a denial that cannot work', async () => {
    const config = configSchema.parse({ auth: { directory: true } })
    const { cache } = new UserStores(config, {
      clock: new SystemClock(),
      random: new SystemRandom(),
      logger: silentLogger,
    })
    const acl = [deny('$share/g/a')]
    const changes: DirectoryHead['changes'] = [{ kind: 'users', name: 'ann', record: { acl } }]
    cache.advance({ id: 'directory', sequence: 1, nonce: 'first', parent: '', changes })
    const written: unknown[] = []
    const editor = new UserEditor({
      cache,
      write: plan => Promise.resolve(void written.push(...plan())),
      receive: () => Promise.resolve(),
    })
    await editor.put('ann', { disabled: true }, { isPatch: true })
    assert.partialDeepStrictEqual(written, [{ record: { acl, disabled: true } }])
    await assert.rejects(editor.put('ann', { acl }, { isPatch: true }), /the denial cannot work/)
  })

  it('loads a stored role, and names the rules that cannot work', () => {
    const places: unknown[] = []
    const logger: Logger = {
      ...silentLogger,
      warn: (_message, { role, lines }) => places.push([role, lines]),
    }
    const config = configSchema.parse({ auth: { directory: true } })
    const { cache } = new UserStores(config, { clock: new SystemClock(), random: new SystemRandom(), logger })
    const acl = [
      { permission: 'deny', action: 'subscribe', topic: '$share/g/a' },
      { permission: 'deny', action: 'subscribePattern', topic: '$share/g/a' },
      { permission: 'deny', action: 'publish', topics: ['a', 'eq a/#'] },
      { permission: 'allow', action: 'all', topic: '${username}/#' },
    ]
    const changes: DirectoryHead['changes'] = [{ kind: 'roles', name: 'anonymous', record: { acl } }]
    cache.advance({ id: 'directory', sequence: 1, nonce: 'first', parent: '', changes })
    assert.deepEqual(
      places,
      ['1', '3', '4'].map(lines => ['anonymous', lines]),
    )
  })
})

describe('a denial that queues would ignore', () => {
  const REMEDY = /deny \$queue\/NAME instead/
  const conf = (action: string, topic: string, ...expected: RegExp[]): void =>
    itWarns('emqx', `{deny, all, ${action}, ["${topic}"]}.\n{allow, all}.`, OPEN, ...expected)
  const faultOf = (action: string, topic: string): string | undefined =>
    roleRecordFault({ acl: [{ permission: 'deny', action, topic }] })

  for (const topic of ['$stream/orders', '$stream/#', '$queue/orders@billing']) {
    itWarns('mosquitto', `pattern read $queue/#\npattern deny ${topic}`, OPEN, REMEDY)
    conf('all', topic, REMEDY)
  }

  for (const topic of ['$queue/orders@billing/#', '$queue/orders/shop/+']) {
    conf('subscribe', topic, REMEDY)
    itWarns('mosquitto', `pattern readwrite $queue/#\npattern deny ${topic}`, OPEN)
  }

  it('is refused in a role, unless the rule also denies publishing to the queue', () => {
    assert.match(faultOf('subscribe', '$queue/orders@billing/#') ?? '', REMEDY)
    assert.match(faultOf('all', 'eq $stream/orders') ?? '', REMEDY)
    assert.equal(faultOf('all', '$queue/orders@billing/#'), undefined)
    assert.equal(faultOf('publish', '$stream/#'), undefined)
  })

  it('is not a denial for the queue itself', () => {
    for (const topic of ['$queue/orders', '$queue/orders/#', '$queue/+', '$queue/#'])
      assert.equal(faultOf('subscribe', topic), undefined)
  })
})
