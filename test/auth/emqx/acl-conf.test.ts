import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import type { ClientRights } from '../../../core/ports/access-policy.ts'
import { ClientAcl } from '../../../src/auth/client-acl.ts'
import { CachedRights } from '../../../src/auth/client-rules.ts'
import { loadAcl } from '../../../src/auth/load-acl.ts'
import { rootRights } from '../../../src/auth/tenants/tenant-rights.ts'
import { crossFieldFaults } from '../../../src/config/cross-field-rules.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { codeBlock } from '../../pipeline/code-block.ts'
import { silentLogger } from '../../support/silent-logger.ts'
import { filters, topics } from '../../support/topic-arbitraries.ts'
import { aclOf } from '../acl-files.ts'
import type { RuleSource } from '../../../src/auth/rule-source.ts'

describe("EMQX's acl.conf", () => {
  let directory = ''
  let aclFile = ''
  /** The warnings of the last load, as `LINES: DIFFERENCE`. */
  let warnings: string[] = []

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-acl-conf-'))
    aclFile = join(directory, 'acl.conf')
  })
  after(() => rm(directory, { recursive: true }))

  async function load(text: string, digest = createHash('sha256')) {
    await writeFile(aclFile, text)
    warnings = []
    const warn = (_message: string, fields?: object): void => {
      const { lines, difference } = fields as { lines: string; difference: string }
      warnings.push(`${lines}: ${difference}`)
    }
    return (await loadAcl({ aclFile, aclFormat: 'emqx' }, { ...silentLogger, warn }, digest))!
  }

  async function rightsOf(text: string, username?: string, clientId = 'c'): Promise<ClientRights> {
    return new CachedRights([await aclOf('emqx', text)], { clientId, username })
  }

  const writable = (rights: ClientRights, ...names: string[]) =>
    names.filter(name => rights.mayWrite(name, 0, false))
  const readable = (rights: ClientRights, ...names: string[]) => names.filter(name => rights.mayRead(name))
  const granted = (rights: ClientRights, ...names: string[]) =>
    names.filter(name => rights.maySubscribe(name))

  it('applies the example of the manual without a warning', async () => {
    const example = codeBlock('docs/secure/EMQX-ACL.md', 'erlang', 'allow')
    await load(example)
    const oven = await rightsOf(example, undefined, 'oven-1')
    assert.deepEqual(writable(oven, 'plant/oven-1/command', 'plant/oven-2/state'), ['plant/oven-1/command'])
    assert.equal(oven.mayWrite('plant/oven-1/command', 0, true), false)
    assert.deepEqual(granted(await rightsOf(example, 'dashboard'), '$SYS/#', 'plant/+', '#'), [
      '$SYS/#',
      'plant/+',
    ])
    assert.deepEqual(warnings, [])
  })

  it('lets the first matching rule decide, whichever way it selects the client', async () => {
    const text = `{deny, {client, "c"}, all, ["1"]}. {allow, {user, "u"}, pubsub, ["1", "2"]}.
      {deny, all, all, ["2", "3"]}. {allow, {clientid, <<"c">>}, all, ["+"]}. {deny, all}. {allow, all}.`
    assert.deepEqual(writable(await rightsOf(text, 'u'), '1', '2', '3', '4', '5/5'), ['2', '4'])
    assert.deepEqual(writable(await rightsOf(text, 'u', 'd'), '1', '2', '3', '4', '5/5'), ['1', '2'])
  })

  it("selects clients by regular expressions on bytes, 'and' and 'or'", async () => {
    const text = `{allow, {username, {re, ""}}, all, ["named"]}.
      {allow, {clientid, {re, "v\\\\d"}}, all, ["digit"]}.
      {allow, {username, {re, "^.{2}$"}}, all, ["two"]}.
      {allow, {'and', [{user, "é"}, {'or', [{client, "a"}, {client, "b"}]}]}, all, ["both"]}.`
    const all = ['named', 'digit', 'two', 'both']
    assert.deepEqual(writable(await rightsOf(text, undefined, 'dev1x'), ...all), ['digit'])
    assert.deepEqual(writable(await rightsOf(text, 'é', 'b'), ...all), ['named', 'two', 'both'])
    assert.deepEqual(writable(await rightsOf(text, 'éa', 'b'), ...all), ['named'])
  })

  it('limits a rule to publishes with some QoS levels and a RETAIN flag', async () => {
    const rights = await rightsOf('{allow, all, {publish, [{qos, 0}, {qos, [2]}, {retain, false}]}, ["t"]}.')
    assert.deepEqual(
      ([0, 1, 2] as const).map(qos => rights.mayWrite('t', qos, false)),
      [true, false, true],
    )
    assert.deepEqual([rights.mayWrite('t', 0, true), rights.mayRead('t')], [false, false])
  })

  it('grants a subscription only if a rule covers its filter, and checks each delivery too', async () => {
    const rights = await rightsOf(
      '{deny, all, subscribe, ["a/secret"]}. {allow, all, subscribe, ["a/#", "b/+"]}.',
    )
    assert.deepEqual(granted(rights, 'a/#', 'a/secret', '#', '+/x', 'b/#'), ['a/#', 'b/#'])
    assert.deepEqual(readable(rights, 'a/x', 'a/secret', 'b/x', 'b/x/y'), ['a/x', 'b/x'])
    assert.deepEqual(
      ['a/+', 'a/secret', 'c/#'].map(filter => rights.mayReadSome(filter)),
      [true, false, false],
    )
  })

  it('applies eq only to exactly that filter or topic', async () => {
    const rights = await rightsOf(`{deny, all, all, [{eq, "#"}, {eq, "c/#"}, {eq, "d/x"}]}.
      {allow, all, all, [{eq, "a/#"}, "eq b/\${clientid}", {eq, "c/#"}, "d/#"]}.`)
    assert.deepEqual(granted(rights, '#', 'a/#', 'a/x', 'b/c', 'c/#', 'd/+'), ['a/#', 'd/+'])
    assert.deepEqual(readable(rights, 'a/x', 'c/x', 'd/x', 'd/y'), ['a/x', 'd/y'])
    assert.deepEqual(writable(rights, 'a/x', 'b/c', 'b/${clientid}', 'd/x'), ['b/${clientid}'])
  })

  it('resolves the placeholders of EMQX 4 and 5, but never to other clients’ or reserved topics', async () => {
    const text = '{allow, all, all, ["u/%u/#", "v/x%u", "${clientid}/#"]}.'
    const names = ['u/a/b/x', 'v/xa', 'c/x', '$queue/jobs']
    assert.deepEqual(readable(await rightsOf(text, 'a'), ...names), ['u/a/b/x', 'c/x'])
    for (const name of ['+', '#', 'a/b', 'u/a', '$queue'])
      assert.deepEqual(readable(await rightsOf(text, name, name), ...names), [], name)
  })

  it('extends {allow, all} to topics with $, except for queues, streams and tenants', async () => {
    const names = ['a', '$SYS/x', '$other', '$queue/q', '$stream/s', '$tenant/acme/a']
    for (const text of ['{allow, all}.', '{allow, all, all, all}.'])
      assert.deepEqual(readable(await rightsOf(text), ...names), ['a', '$SYS/x', '$other'])
    assert.deepEqual(readable(await rightsOf('{allow, all, all, ["#"]}.'), ...names), ['a'])
    assert.deepEqual(readable(await rightsOf('{deny, all, all, ["#"]}. {allow, all}.'), ...names), [])
    assert.deepEqual(readable(await rightsOf('{deny, all, all, ["+/x"]}. {allow, all}.'), ...names), [
      'a',
      '$other',
    ])
  })

  it("opens a tenant's topics only through a rule that names them", async () => {
    const acl = await load(
      '{allow, {user, "billing"}, all, ["$tenant/acme/usage"]}. {allow, all, all, ["$queue/#"]}. {allow, all}.',
    )
    const names = ['$tenant/acme/usage', '$tenant/acme/other', '$queue/acme:q']
    assert.deepEqual(readable(rootRights({ clientId: 'c', username: 'billing' }, [acl]), ...names), [
      names[0],
    ])
    assert.deepEqual(readable(rootRights({ clientId: 'c', username: 'other' }, [acl]), ...names), [])
    assert.deepEqual(
      [[...acl.tenants], acl.hasUser('billing'), acl.hasUser('other')],
      [['acme'], true, false],
    )
  })

  it('leaves the decision to other ACLs at {deny, all}, but not at another denial', async () => {
    const client = { clientId: 'c', username: 'u' }
    const acl = await load('{deny, all, subscribe, ["own/secret", {eq, "#"}]}. {deny, all}.')
    const rights = new CachedRights([acl, ClientAcl.parse({ all: ['own/#'] }, client)], client)
    assert.deepEqual(granted(rights, 'own/#', 'own/secret', '#', 'other'), ['own/#'])
    assert.deepEqual(readable(rights, 'own/x', 'own/secret', 'other'), ['own/x'])
  })

  it('only restricts a client whose own ACL has only allow rules', async () => {
    const client = { clientId: 'c', username: 'u' }
    const acl = await load(
      '{deny, all, all, ["own/secret"]}. {allow, all, all, ["public", "$tenant/acme/a"]}. {allow, all}.',
    )
    const topics = ['own/x', 'own/secret', 'public', 'other', '$SYS/a', '$tenant/acme/a']
    for (const combine of [rootRights, (_: unknown, all: RuleSource[]) => new CachedRights(all, client)]) {
      const listed = combine(client, [acl, ClientAcl.parse({ all: ['own/#'] }, client)])
      for (const permitted of [writable, readable, granted])
        assert.deepEqual(permitted(listed, ...topics), ['own/x'], permitted.name)
      assert.deepEqual(writable(combine(client, [acl, ClientAcl.parse({}, client)]), ...topics), [])
      const denial = { permission: 'deny', action: 'all', topic: 'own/x' }
      const excepted = combine(client, [acl, ClientAcl.parse([denial], client)])
      assert.deepEqual(writable(excepted, ...topics), topics.slice(2))
    }
  })

  it('warns once of each difference, with its lines', async () => {
    await load(`{allow, {ipaddr, "127.0.0.1"}, all, ["#"]}.
      {allow, {'or', [all,
        {ipaddr, "::1"}]}, all, ["\${cert_common_name}"]}.
      {deny, {zone, "z"}, {subscribe, [{qos, 2}]}, ["a"]}.
      {allow, {security_profile, legacy}}.`)
    assert.deepEqual(
      warnings.map(warning => warning.split(' ', 4).join(' ')),
      [
        '1,3: ipaddr is not',
        '3: the only placeholders',
        '4: zone is not',
        '4: qos is not',
        '5: security_profile is not',
        '5: whatever no rule',
      ],
    )
  })

  it('allows nothing that it would deny if it could evaluate every condition', async () => {
    // Each part is written as in the file, and as a supported equivalent for one client that subscribes at QoS 1.
    const who = fc.constantFrom(
      ['all', 'all'],
      ['{ipaddr, "10.0.0.0/8"}', 'all'],
      ['{listener, "other"}', '{user, "nobody"}'],
      [`{'and', [{user, "u"}, {client_attr, "a", "b"}]}`, '{user, "u"}'],
      [`{'or', [{user, "v"}, {zone, "other"}]}`, '{user, "v"}'],
    )
    const action = fc.constantFrom(
      ['all', 'all'],
      ['{subscribe, [{qos, 1}]}', 'subscribe'],
      ['{all, [{qos, 0}]}', '{publish, [{qos, 0}]}'],
    )
    const topic = fc.oneof(
      filters.map(filter => [`"${filter}"`, `"${filter}"`]),
      filters.map(filter => [`{eq, "${filter}"}`, `{eq, "${filter}"}`]),
      fc.constantFrom(['"a/${zone}/#"', '"a/b/#"'], ['"%cna/+"', '"a/+"']),
    )
    const rules = fc.array(fc.tuple(fc.constantFrom('allow', 'deny'), who, action, topic), { maxLength: 5 })
    const samples = fc.array(fc.tuple(topics, filters), { minLength: 20, maxLength: 20 })
    await fc.assert(
      fc.property(rules, samples, async (list, probes) => {
        const textOf = (side: 0 | 1): string =>
          `${list.map(([permission, w, a, t]) => `{${permission}, ${w[side]}, ${a[side]}, [${t[side]}]}.\n`).join('')}{allow, all, all, ["a/#"]}.`
        const actual = await rightsOf(textOf(0), 'u')
        const exact = await rightsOf(textOf(1), 'u')
        for (const [name, filter] of probes) {
          assert.ok(!actual.mayWrite(name, 0, false) || exact.mayWrite(name, 0, false), `publish ${name}`)
          assert.ok(!actual.mayRead(name) || exact.mayRead(name), `receive ${name}`)
          assert.ok(!actual.maySubscribe(filter) || exact.maySubscribe(filter), `subscribe ${filter}`)
        }
      }),
    )
  })

  it('is refused with the line of the first term that it does not understand', async () => {
    for (const [rule, message] of [
      ['{allow, all, publish}.', 'expected {allow | deny, WHO'],
      ['{deny, {user, "u"}}.', 'expected {allow | deny, WHO'],
      ['{permit, all}.', 'expected allow or deny'],
      ['{deny, {group, "g"}, all, ["#"]}.', 'expected all, {username'],
      ['{deny, {user, all}, all, ["#"]}.', 'expected a string'],
      ['{deny, {user, {re, "^(?!admin)"}}, all, ["#"]}.', 'the regular expression is invalid in RE2'],
      ['{deny, all, read, ["#"]}.', 'expected publish, subscribe'],
      ['{deny, all, {publish, [{qos, 3}]}, ["#"]}.', 'expected {qos'],
      ['{allow, all, {publish, [retain]}, ["#"]}.', 'expected {qos'],
      ['{deny, all, all, "#"}.', 'expected a list of topics'],
      ['{deny, all, all, ["a/#/b"]}.', 'the topic "a/#/b" misuses a wildcard'],
      ['{deny, all}', 'the last rule does not end'],
      ['# {deny, all}.', 'expected a tuple'],
    ])
      await assert.rejects(load(`%% rules\n{allow, all}.\n${rule}\n`), (error: Error & { code: string }) => {
        assert.equal(error.code, 'AUTH_FILE_INVALID')
        assert.ok(error.message.startsWith(`${aclFile} line 3: ${message}`), error.message)
        return true
      })
  })

  it('has a digest that depends on its rules, but not on its comment lines', async () => {
    const digests = new Set<string>()
    for (const text of ['{allow, all}.', '% open\n{allow, all}.\n', '{deny, all}.']) {
      const digest = createHash('sha256')
      await load(text, digest)
      digests.add(digest.digest('hex'))
    }
    assert.equal(digests.size, 2)
  })

  it('needs both auth.aclFile and auth.aclFormat', async () => {
    await writeFile(aclFile, '%% rules\n{allow, all}.')
    await assert.rejects(
      loadAcl({ aclFile, aclFormat: 'mosquitto' }, silentLogger),
      /line 1: .* auth.aclFormat: emqx/,
    )
    const config = configSchema.parse({ auth: { anonymous: true, aclFormat: 'emqx' } })
    assert.deepEqual(
      crossFieldFaults(config).map(({ path }) => path),
      ['auth.aclFormat'],
    )
  })
})
