import assert from 'node:assert/strict'
import type { RuleDefinition, RuleOutput, RuleSample } from '../../core/ports/rules.ts'
import type { Publication } from '../../core/publication.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { markBridged, mayBridge } from '../../src/mqtt/bridges/loop-marker.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { encodeUserProperty } from '../../src/mqtt/wire/properties.ts'
import { rulesSchema } from '../../src/rules/pipeline/rule-schema.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { userPropertiesOf } from '../../src/rules/pipeline/scope.ts'
import { silentLogger } from '../support/silent-logger.ts'

const context = {
  clock: new VirtualClock(),
  logger: silentLogger,
  limits: { topicLevelsMax: 8, packetBytesMax: 200_000 },
}
const named = (rules: object[]): RuleDefinition[] =>
  rules.map((rule, at) => ({ name: `r${at}`, filters: ['#'], ...rule }))
const compile = (...rules: object[]) => compileRules(named(rules), context)
const sample = (fields: Partial<RuleSample> = {}): RuleSample => ({
  topic: 'a',
  payload: '{}',
  qos: 1,
  retain: false,
  clientId: 'c',
  user: '',
  ...fields,
})
const client = { source: { kind: 'client' }, clientId: 'c' }
const message = (fields: Partial<Publication> = {}): Publication => ({
  ...brokerMessage('a', '{}', 0, false),
  ...fields,
})

describe('rules', () => {
  it('are refused if they are invalid or could run for long', () => {
    for (const [rule, error] of [
      [{}, /exactly one/],
      [{ drop: true, reject: 'error' }, /exactly one/],
      [{ drop: true, filters: ['a/#/b'] }, /topic filter/],
      [{ drop: true, where: 'text.matches("a")' }, /not available/],
      [{ stamp: { 'grapevine-via': 'x' } }, /must not begin/],
      [{ rewrite: 'a/+' }, /wildcard/],
      [{ schema: {}, onError: 'skip' }, /cannot be skipped/],
      [{ schema: { $ref: 'other.json' } }, /remote reference other.json/],
      [{ schema: { $ref: '#/$defs/missing' } }, /name a definition/],
      [{ schema: { allOf: Array.from({ length: 2000 }, () => ({})) } }, /more than 2000/],
      [{ schema: { description: 'x'.repeat(70_000) } }, /exceeds 65536/],
    ] as const)
      assert.throws(() => rulesSchema.parse(named([rule])), error)
    assert.throws(
      () => rulesSchema.parse(named([{ drop: true }, { drop: true, name: 'r0' }])),
      /another rule/,
    )
  })

  it('reject every payload that a schema cannot validate', () => {
    const properties = { format: { pattern: '^(a+)+$' }, other: { $ref: '#/$defs/b' } }
    const rules = compile({
      schema: { type: 'object', required: ['format'], properties, $defs: { b: { pattern: 'b' } } },
    })
    assert.equal(rules.test(sample({ payload: '{"format":"aa","other":"abc"}' })).outcome, 'published')
    const invalid = [
      '',
      'text',
      '{}',
      '['.repeat(10_000) + ']'.repeat(10_000),
      `{"format":"${'a'.repeat(100)}!"}`,
      `{"format":"${'a'.repeat(1_000_000)}"}`,
      ' '.repeat(10_000_000),
    ]
    for (const payload of invalid) assert.equal(rules.test(sample({ payload })).reasonCode, 0x99)
  })

  it('count and explain an invalid result, except in a dry run', () => {
    const rules = compile({ rewrite: 'x/${clientId}/${json.t}' })
    for (const t of ['#', '\0', '\ud800', 'a/b', 'x'.repeat(70_000)])
      assert.equal(rules.test(sample({ payload: JSON.stringify({ t }) })).reasonCode, 0x83)
    assert.partialDeepStrictEqual(rules.run({ ...client, clientId: 'a/#' }, message()), { reasonCode: 0x83 })
    const lastError = { text: 'a from a/#: clientId: a topic level must not contain /' }
    assert.partialDeepStrictEqual(rules.counters, [{ matched: 1, applied: 0, errors: 1, lastError }])
    for (const payload of ['\0', 'x'.repeat(70_000)])
      assert.equal(compile({ stamp: { a: '${text}' } }).test(sample({ payload })).reasonCode, 0x83)
    const large = compile({ republish: { topic: 'b', payload: '${text}${text}' } }).test(
      sample({ payload: 'x'.repeat(150_000) }),
    )
    assert.deepEqual([large.outcome, large.copies, large.steps[0]?.result], ['published', [], 'error'])
  })

  it('terminate if they rewrite or copy in a circle', () => {
    const circle = compile(
      { filters: ['a'], rewrite: 'b' },
      { filters: ['b'], rewrite: 'a' },
      { republish: { topic: 'a' } },
    )
    const { message: result, copies, steps } = circle.test(sample())
    assert.deepEqual([result?.topic, copies.length, steps.length], ['a', 1, 3])
  })

  it('keep the copies of a dropped message, but not those of a rejected one', () => {
    const copy = { republish: { topic: 'b' } }
    assert.equal(compile(copy, { drop: true }).test(sample()).copies.length, 1)
    assert.equal(compile(copy, { reject: 'error' }).test(sample()).copies.length, 0)
  })

  it('give a QoS 1 copy of a QoS 0 message its own payload', () => {
    const original = message()
    const { copies } = compile({ republish: { topic: 'b', qos: 1 } }).run(client, original) as RuleOutput
    original.payload.fill(0)
    assert.equal(String(copies[0]?.payload), '{}')
  })

  it('remove a forged stamp even if the rule fails and is skipped', () => {
    const rules = compile({ stamp: { by: '${json.absent}' }, onError: 'skip' })
    const output = rules.run(
      client,
      message({ properties: encodeUserProperty('by', 'forged') }),
    ) as RuleOutput
    assert.deepEqual(userPropertiesOf(output.message!.properties), [])
  })

  it('apply to an imported message above mqtt.packetBytesMax', () => {
    const imported = message({ payload: Buffer.alloc(2 * context.limits.packetBytesMax) })
    const output = compile({ rewrite: 'b' }).run({ source: { kind: 'bridge' } }, imported) as RuleOutput
    assert.equal(output.message?.topic, 'b')
  })

  it('keep a rewritten or copied import from returning over its bridge', () => {
    const imported = message({ properties: markBridged(message(), 'a', '0123abcd') })
    const output = compile({ rewrite: 'b' }, { republish: { topic: 'c' } }).run(
      client,
      imported,
    ) as RuleOutput
    for (const result of [output.message!, output.copies[0]!]) {
      assert.equal(mayBridge('ffffffff', false, result), false)
      assert.equal(mayBridge('0123abcd', true, result), false)
      assert.equal(mayBridge('ffffffff', true, result), true)
    }
  })

  it('reject what they match if this version cannot compile them', () => {
    const rules = compile({ filters: ['a'], decode: 'avro', onError: 'skip' })
    assert.equal(rules.test(sample()).reasonCode, 0x83)
    assert.equal(rules.run(client, message({ topic: 'b' })), undefined)
  })

  it('bound the work of a schema that applies to every item or property', () => {
    const values = Array.from({ length: 100 }, (_, at) => 99 - at)
    const $defs = { code: { anyOf: values.map(value => ({ const: value })) } }
    const code = { $ref: '#/$defs/code' }
    const stepOf = (schema: object, document: unknown) =>
      compile({ schema: { ...schema, $defs } }).test(sample({ payload: JSON.stringify(document) })).steps[0]
    const long = Array<number>(60_000).fill(0)
    for (const [schema, document] of [
      [{ items: code }, long],
      [{ not: { contains: code } }, long.map(() => 100)],
      [{ items: { enum: values } }, long],
      [{ additionalProperties: code }, Object.fromEntries(long.entries())],
    ] as const)
      assert.match(stepOf(schema, document)?.detail ?? '', /too long for the schema/)
    assert.equal(stepOf({ items: { type: 'number' } }, long)?.result, 'passed')
    assert.equal(stepOf({ items: code }, values)?.result, 'passed')
    assert.equal(stepOf({ items: code }, [100])?.result, 'applied')
  })

  it('cannot be evaded with an escaped field named constructor', () => {
    const rules = compile({ where: 'json.x > 0', republish: { topic: 'audit' } })
    assert.equal(rules.test(sample({ payload: '{"x":1,"\\u0063onstructor":1}' })).copies.length, 1)
  })
})
