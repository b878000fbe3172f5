import assert from 'node:assert/strict'
import { ClientAcl } from '../../src/auth/client-acl.ts'
import { CachedRights, ClientRules } from '../../src/auth/client-rules.ts'
import { sharedAclOf, sourcesOf } from '../../src/auth/directory/shared-acl.ts'
import { publishAction, RECEIVE } from '../../src/auth/rule-source.ts'

const client = { clientId: 'c1', username: 'u1' }

const SOURCES = {
  'a token': (acl: object[]) => new CachedRights([ClientAcl.parse(acl, client)], client),
  'a row or stored record beside a role': (acl: object[]) =>
    new CachedRights(sourcesOf([sharedAclOf(acl), sharedAclOf([])]), client),
}

function write(acl: ClientAcl, topic: string, qos: 0 | 1 | 2 = 0, isRetained = false): boolean | undefined {
  return acl.judge(client, publishAction(qos, isRetained), topic)
}

function read(acl: ClientAcl, topic: string): boolean | undefined {
  return acl.judge(client, RECEIVE, topic)
}

describe('ClientAcl', () => {
  it('lets the first rule that matches decide', () => {
    const acl = ClientAcl.parse(
      [
        { permission: 'allow', action: 'publish', topic: 't/${clientid}' },
        { permission: 'deny', action: 'all', topic: 't/#' },
        { permission: 'allow', action: 'all', topic: '#' },
      ],
      client,
    )
    assert.equal(write(acl, 't/c1'), true)
    assert.equal(read(acl, 't/c1'), false)
    assert.equal(write(acl, 't/c2'), false)
    assert.equal(read(acl, 'other'), true)
  })

  it('returns undefined when no rule matches', () => {
    const acl = ClientAcl.parse([{ permission: 'deny', action: 'publish', topic: 'a' }], client)
    assert.equal(write(acl, 'b'), undefined)
    assert.equal(read(acl, 'a'), undefined)
  })

  it('matches publishes by QoS and retain flag', () => {
    const acl = ClientAcl.parse(
      [
        { permission: 'deny', action: 'publish', topic: 't', retain: true },
        { permission: 'allow', action: 'publish', topic: 't', qos: [0, 1] },
      ],
      client,
    )
    assert.equal(write(acl, 't', 1), true)
    assert.equal(write(acl, 't', 1, true), false)
    assert.equal(write(acl, 't', 2), undefined)
  })

  it('accepts the short form with pub, sub and all', () => {
    const acl = ClientAcl.parse(
      { pub: ['p/${username}', 'eq p/${username}'], sub: ['s/#'], all: ['a/+'] },
      client,
    )
    assert.equal(write(acl, 'p/u1'), true)
    assert.equal(write(acl, 'p/${username}'), true)
    assert.equal(read(acl, 'p/u1'), undefined)
    assert.equal(read(acl, 's/1/2'), true)
    assert.equal(write(acl, 's/1/2'), undefined)
    assert.equal(write(acl, 'a/1'), true)
    assert.equal(read(acl, 'a/1'), true)
  })

  it('substitutes client attributes', () => {
    const acl = ClientAcl.parse({ all: ['${client_attrs.site}/#', '${client_attrs.room}/#'] }, client, {
      site: 'berlin',
    })
    assert.equal(write(acl, 'berlin/1'), true)
    assert.equal(write(acl, '/1'), undefined)
  })

  for (const username of ['+', '#', 'u1/c1', 'x/#', '${clientid}']) {
    it(`grants no write access to other users' topics for the user name ${username}`, () => {
      const acl = ClientAcl.parse(
        { all: ['home/${username}/#', 'of/${username}'] },
        { clientId: 'c1', username },
      )
      for (const topic of ['home/u1/c1', 'home/u2/x', 'home', 'home/x/y', 'of/c1', 'of/u1'])
        assert.equal(write(acl, topic), undefined, topic)
    })
  }

  const everything = { permission: 'allow', action: 'all', topic: '#' }
  const deny = (topic: string, more: object = {}): object => ({
    permission: 'deny',
    action: 'all',
    topic,
    ...more,
  })

  it('applies a deny rule to reads regardless of the QoS levels it lists', () => {
    for (const qos of [[0, 1, 2], [2], 1, []]) {
      const acl = ClientAcl.parse([deny('secret/#', { qos }), everything], client)
      assert.deepEqual([read(acl, 'secret/a'), acl.mayReadSome(client, 'secret/+')], [false, false])
    }
    assert.equal(write(ClientAcl.parse([deny('a', { qos: [] }), everything], client), 'a'), false)
  })

  it('denies every topic below the fixed prefix of a deny rule whose placeholder cannot be resolved', () => {
    for (const topic of [
      '${username}',
      'x${clientid}/b',
      '${client_attrs.none}',
      '${client_attrs.empty}',
      '${other}',
    ]) {
      const nameless = { clientId: 'c+', username: undefined }
      const acl = ClientAcl.parse([deny(`private/${topic}`), everything], nameless, { empty: '' })
      assert.deepEqual(
        [write(acl, 'private/a'), read(acl, 'private/a/b'), read(acl, 'open')],
        [false, false, true],
        topic,
      )
    }
  })

  it('applies a deny rule despite an unsupported condition, but skips an allow rule with such a condition', () => {
    const condition = { ipaddr: '10.0.0.0/8' }
    const acl = ClientAcl.parse([deny('a', condition), { ...everything, ...condition }], client)
    assert.deepEqual([write(acl, 'a'), write(acl, 'b')], [false, undefined])
  })

  it('accepts the alternative spellings of actions, topics, qos and retain', () => {
    const acl = ClientAcl.parse(
      [
        { permission: 'deny', action: 'pub', topic: 'a', topics: ['b'], qos: '1,2', retain: 'all' },
        { permission: 'deny', action: 'pub', topics: ['c'], qos: null, retain: 1 },
        { permission: 'allow', action: 'sub', topic: null, topics: ['a', 'b'], retain: null },
      ],
      client,
    )
    assert.deepEqual(
      [write(acl, 'a', 0), write(acl, 'a', 1), write(acl, 'b', 2, true)],
      [undefined, false, false],
    )
    assert.deepEqual([write(acl, 'c', 0), write(acl, 'c', 0, true), read(acl, 'b')], [undefined, false, true])
  })

  describe('with an eq (literal match) rule that contains wildcards', () => {
    function accepted(acl: unknown, filters: readonly string[]): string[] {
      const rights = new ClientRules([]).rightsOf(client, ClientAcl.parse(acl, client))
      return filters.filter(filter => rights?.maySubscribe(filter))
    }

    it('ignores the rule for publishes to topics that the wildcards would match', () => {
      assert.equal(write(ClientAcl.parse({ all: ['eq t/#'] }, client), 't/x'), undefined)
      assert.equal(write(ClientAcl.parse([deny('eq #'), everything], client), 't/x'), true)
    })

    it('allows subscribing to exactly the filter of an allow rule, and reading the topics that it matches', () => {
      const acl = { sub: ['eq t/#', 't/own'] }
      assert.deepEqual(accepted(acl, ['t/#', 't/x', 't/x/+', 't/own']), ['t/#', 't/own'])
      assert.equal(read(ClientAcl.parse(acl, client), 't/x'), true)
    })

    it('denies subscribing to the filter of a deny rule, and to overlapping wildcard filters unless a rule allows them', () => {
      const acl = [deny('eq c/+/key'), { ...everything, topic: 'c/+/key' }]
      assert.deepEqual(accepted(acl, ['c/+/key', 'c/#', '#', '+/+/key', 'c/1/key']), ['c/1/key'])
      assert.deepEqual(accepted([deny('eq #'), everything], ['#', 'c/#']), ['c/#'])
    })
  })

  for (const [source, rightsOf] of Object.entries(SOURCES))
    describe(`with a denial that a file could not have, in ${source}`, () => {
      it('refuses the shared subscriptions that it names, and no others', () => {
        const rights = rightsOf([deny('$share/billing/invoices/#'), everything])
        assert.equal(rights.maySubscribe('invoices/1', 'billing'), false)
        assert.equal(rights.maySubscribe('#', 'billing'), false)
        assert.equal(rights.maySubscribe('orders/#', 'billing'), true)
        assert.equal(rights.maySubscribe('invoices/#', 'audit'), true)
        assert.equal(rights.maySubscribe('invoices/#') && rights.mayRead('invoices/1'), true)
      })

      it('exempts a group that an earlier rule allows', () => {
        const rights = rightsOf([{ ...everything, topic: '$share/own/#' }, deny('$share/#'), everything])
        assert.equal(rights.maySubscribe('a/#', 'own'), true)
        assert.equal(rights.maySubscribe('a/#', 'other'), false)
      })

      it('does not take a denial of # for one of all shared subscriptions', () => {
        assert.equal(rightsOf([{ ...everything, topic: 'a/#' }, deny('#')]).maySubscribe('a/#', 'g'), true)
      })

      it('replaces %u, %c and the placeholders within eq', () => {
        const denials = ['a/%u', 'b/%c/#', 'eq c/${username}', 'caf%c3%a9'].map(topic => deny(topic))
        const rights = rightsOf([...denials, everything])
        const allowed = ['a/u2', 'b/c2/x', 'c/u2', 'cafc13%a9']
        const topics = ['a/u1', 'a/%u', 'b/c1/x', 'c/u1', 'c/${username}', ...allowed]
        assert.deepEqual(
          topics.filter(topic => rights.mayRead(topic) || rights.mayWrite(topic, 0, false)),
          allowed,
        )
      })
    })

  it('identifies filters that match no readable topic', () => {
    const acl = ClientAcl.parse(
      [
        { permission: 'deny', action: 'subscribe', topic: 'a/b/#' },
        { permission: 'allow', action: 'subscribe', topic: 'a/#' },
      ],
      client,
    )
    assert.equal(acl.mayReadSome(client, 'a/+'), true)
    assert.equal(acl.mayReadSome(client, 'a/b/+'), false)
    assert.equal(acl.mayReadSome(client, 'b/#'), false)
  })

  it('equals another ACL with the same resolved rules', () => {
    const parse = (topic: string): ClientAcl => ClientAcl.parse({ pub: [topic] }, client)
    assert.equal(parse('t/${clientid}').equals(parse('t/c1')), true)
    assert.equal(parse('t/1').equals(parse('t/2')), false)
  })

  for (const [acl, fault] of [
    ['all', /neither a list/],
    [{ publish: ['a'] }, /acl\.publish is not one/],
    [{ pub: 'a' }, /acl\.pub is not one/],
    [{ pub: [1] }, /has no topic/],
    [[null], /no permission/],
    [[{ permission: 'allow', action: 'write', topic: 'a' }], /no action/],
    [[{ permission: 'allow', action: 'all', topic: 'a/#/b' }], /has a topic that/],
    [[{ permission: 'deny', action: 'all', topic: 'a', qos: ['3'] }], /has a qos other/],
    [[{ permission: 'deny', action: 'all', topic: 'a', retain: 'no' }], /not a boolean/],
  ] as const) {
    it(`fails to parse the malformed ACL ${JSON.stringify(acl)}`, () => {
      assert.throws(() => ClientAcl.parse(acl, client), fault)
    })
  }
})
