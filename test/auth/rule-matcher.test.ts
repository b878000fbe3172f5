import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { RE2JS } from 're2js'
import type { AccessClient } from '../../core/ports/access-policy.ts'
import { topicMatches } from '../../core/topic.ts'
import { ClientAcl } from '../../src/auth/client-acl.ts'
import { CachedRights } from '../../src/auth/client-rules.ts'
import { RoleIndex } from '../../src/auth/directory/role-index.ts'
import { sharedAclOf, sourcesOf } from '../../src/auth/directory/shared-acl.ts'
import { aclOf } from './acl-files.ts'

const PATTERNS = [
  '^a',
  '^ab?$',
  '^a|b',
  '^a(b|/b)',
  '^[(]|b',
  '^a\\/*b',
  '^\\Q(\\E|b',
  '^ab{0}$',
  'b$',
  '^(ab?)$',
  '^(a)?b',
  '^(a|b)',
  '^(?i)A',
  '^(a)(b|/b)',
  '^((a)|b)',
  '^((a)b)*',
  '\\Aab',
]
const name = fc.constantFrom('a', 'b', 'ab', 'a/b', '+')
const clients = fc.record({ clientId: name, username: fc.option(name, { nil: undefined }) })
const topics = fc
  .array(fc.constantFrom('a', 'b', 'ab', 'ba'), { minLength: 1, maxLength: 4 })
  .map(levels => levels.join('/'))
const templates = fc
  .tuple(
    fc.array(fc.constantFrom('a', 'b', '+', '${username}', '${clientid}', 'b${clientid}', '${username}b'), {
      minLength: 1,
      maxLength: 3,
    }),
    fc.constantFrom('', '', '/#'),
  )
  .map(([levels, end]) => levels.join('/') + end)

interface Who {
  readonly text: string
  readonly matches: (client: AccessClient) => boolean
}

const field = fc.constantFrom('username' as const, 'clientId' as const)
const anybody: Who = { text: 'all', matches: () => true }
const leaf = fc.oneof(
  fc.tuple(field, name).map(([key, value]): Who => ({
    text: `{${key.toLowerCase()}, "${value}"}`,
    matches: client => client[key] === value,
  })),
  fc.tuple(field, fc.constantFrom(...PATTERNS)).map(([key, source]): Who => {
    const pattern = RE2JS.compile(source)
    return {
      text: `{${key.toLowerCase()}, {re, ${JSON.stringify(source)}}}`,
      matches: ({ [key]: value }) => value !== undefined && pattern.test(value),
    }
  }),
)

function combined(operator: 'and' | 'or', part: fc.Arbitrary<Who>, maxLength: number): fc.Arbitrary<Who> {
  return fc.array(part, { minLength: 1, maxLength }).map(parts => ({
    text: `{'${operator}', [${parts.map(({ text }) => text).join(', ')}]}`,
    matches: client => parts[operator === 'and' ? 'every' : 'some'](({ matches }) => matches(client)),
  }))
}

const rules = fc.array(
  fc.record({
    permission: fc.constantFrom('allow', 'deny'),
    who: fc.oneof(fc.constant(anybody), leaf, combined('and', combined('or', leaf, 6), 3)),
    action: fc.constantFrom('publish', 'subscribe', 'all'),
    topic: templates,
  }),
  { maxLength: 60, size: 'max' },
)
type Rule = typeof rules extends fc.Arbitrary<(infer Item)[]> ? Item : never
const probes = fc.array(fc.tuple(clients, topics), { minLength: 40, maxLength: 40 })

/** Tries every rule in turn, with placeholders as the manual describes them. */
function naiveDecision(list: readonly Rule[], client: AccessClient, action: string, topic: string): boolean {
  const first = list.find(rule => {
    if (![action, 'all'].includes(rule.action) || !rule.who.matches(client)) return false
    const levels: string[] = []
    for (const level of rule.topic.split('/')) {
      const value = level.includes('${username}')
        ? client.username
        : level.includes('$')
          ? client.clientId
          : ''
      const isUnusable = value === undefined || value === '+'
      if (rule.permission === 'allow' && (isUnusable || value.includes('/'))) return false
      levels.push(isUnusable ? '#' : level.replace(/\$\{\w+\}/, value))
      if (isUnusable) break
    }
    return topicMatches(levels.join('/'), topic)
  })
  return first?.permission === 'allow'
}

describe('the rule matcher', () => {
  it('decides like a scan for the first matching rule, in acl.conf and in a role', async () => {
    const property = fc.property(rules, probes, async (list, samples) => {
      const lines = list.map(
        rule => `{${rule.permission}, ${rule.who.text}, ${rule.action}, ["${rule.topic}"]}.`,
      )
      const forAll = list.map(rule => ({ ...rule, who: anybody }))
      for (const [sources, model] of [
        [[await aclOf('emqx', lines.join('\n'))], list],
        [sourcesOf([sharedAclOf(forAll)]), forAll],
      ] as const)
        for (const [client, topic] of samples) {
          const rights = new CachedRights(sources, client)
          assert.deepEqual(
            [rights.mayWrite(topic, 0, false), rights.mayRead(topic)],
            ['publish', 'subscribe'].map(action => naiveDecision(model, client, action, topic)),
          )
        }
    })
    await fc.assert(property, { numRuns: 50 })
  })

  it("decides for a client's many roles as for each on its own, and for dynsec roles as for one list", async () => {
    const actions = {
      publish: 'publishClientSend',
      subscribe: 'subscribePattern',
      all: 'publishClientReceive',
    }
    const index = new RoleIndex() // shared, so that it also has the roles of other clients
    const property = fc.property(rules, probes, (list, samples) => {
      const roles = list.map(({ permission, action, topic }) => sharedAclOf([{ permission, action, topic }]))
      const dynsec = list.map(({ permission, action, topic }) => ({
        permission,
        action: actions[action],
        topic,
      }))
      const dynsecRoles = dynsec.map(rule => sharedAclOf([rule]))
      for (const pair of [
        [sourcesOf(roles, index), roles.flatMap(role => sourcesOf([role]))],
        [sourcesOf(dynsecRoles, index), sourcesOf([sharedAclOf(dynsec)])],
      ])
        for (const [client, topic] of samples) {
          const [actual, expected] = pair
            .map(sources => new CachedRights(sources, client))
            .map(rights => [
              rights.mayWrite(topic, 0, false),
              rights.mayRead(topic),
              rights.maySubscribe(`+/${topic}`),
              rights.mayReadSome(`+/${topic}`),
            ])
          assert.deepEqual(actual, expected)
        }
    })
    await fc.assert(property, { numRuns: 30 })
  })

  it('finds a readable topic below any wildcard, with a placeholder', async () => {
    const others = ['a', 'b', 'c', 'd', 'e'].map(level => `pattern read x/%c/${level}\n`).join('')
    const rights = new CachedRights([await aclOf('mosquitto', others)], { clientId: 'p', username: 'u' })
    const filters = ['#', 'x/+/e', '+/p/e', 'x/p/#', 'x/p/+', 'x/p/e', 'x/e', 'x/r/#', 'x/+/f']
    assert.deepEqual(
      filters.filter(filter => rights.mayReadSome(filter)),
      filters.slice(0, 6),
    )
  })

  it('grants nothing through a client id with a slash, and still denies through it, in every format', async () => {
    const client = { clientId: 'oven/command', username: 'u' }
    const acl = [
      { permission: 'deny', action: 'all', topic: 'open/${clientid}' },
      { permission: 'allow', action: 'all', topics: ['devices/${clientid}', 'd-${clientid}', 'open/#'] },
    ]
    const conf =
      '{deny, all, all, ["open/%c"]}. {allow, all, all, ["devices/%c", "d-${clientid}", "open/#"]}.'
    for (const sources of [
      [await aclOf('mosquitto', 'pattern deny open/%c\npattern devices/%c\npattern d-%c\npattern open/#')],
      [await aclOf('emqx', conf)],
      sourcesOf([sharedAclOf(acl)]),
      [ClientAcl.parse(acl, client)],
    ]) {
      const rights = new CachedRights(sources, client)
      const names = ['devices/oven/command', 'd-oven/command', 'open/oven/command', 'open/oven']
      assert.deepEqual(
        names.filter(topic => rights.mayRead(topic) || rights.mayWrite(topic, 0, false)),
        ['open/oven'],
      )
    }
  })

  it('does not let the client id $queue turn a leading placeholder into access to all queues', async () => {
    const client = { clientId: '$queue', username: 'u' }
    const acl = [{ permission: 'allow', action: 'all', topic: '${clientid}/#' }]
    for (const sources of [
      [await aclOf('mosquitto', 'pattern %c/#')],
      sourcesOf([sharedAclOf(acl)]),
      [ClientAcl.parse(acl, client)],
    ])
      assert.equal(new CachedRights(sources, client).mayRead('$queue/jobs'), false)
  })
})
