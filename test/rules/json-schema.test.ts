import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { replacementSchema, rulesSchema, storedRulesSchema } from '../../src/rules/pipeline/rule-schema.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { silentLogger } from '../support/silent-logger.ts'

const DRAFT_7 = 'http://json-schema.org/draft-07/schema#'
const DRAFT_2019 = 'https://json-schema.org/draft/2019-09/schema'
const context = {
  clock: new VirtualClock(),
  logger: silentLogger,
  limits: { topicLevelsMax: 8, packetBytesMax: 2e6 },
}
const compile = (schema: object) =>
  compileRules(storedRulesSchema.parse([{ name: 'r', filters: ['t'], schema }]), context)
const warningsWithoutRemedy = (schema: object) =>
  compile(schema).warnings.map(text => text.replace(/;.*/, ''))

/** Returns a function that gives the violation of a payload. */
function validatorOf(schema: object): (payload: string) => string | undefined {
  const rules = compile(schema)
  return payload =>
    rules.test({ topic: 't', payload, qos: 1, retain: false, clientId: '', user: '' }).steps[0]?.detail
}

function assertVerdicts(schema: object, valid: string[], invalid: string[]): void {
  const violationOf = validatorOf(schema)
  for (const payload of valid) assert.equal(violationOf(payload), undefined, payload.slice(0, 80))
  for (const payload of invalid) assert.match(violationOf(payload) ?? '', / must /, payload)
}

describe('JSON Schemas', function () {
  this.timeout(60_000)

  it("accepts ECMAScript's names for Unicode classes", () => {
    assertVerdicts(
      { pattern: String.raw`^\p{Letter}[\p{Script=Greek}\p{gc=Decimal_Number}]\P{Lowercase_Letter}$` },
      ['"éαA"', '"a1-"'],
      ['"1αA"', '"aaA"', '"a1a"'],
    )
    assertVerdicts({ pattern: String.raw`^\\p{Letter}$` }, [String.raw`"\\p{Letter}"`], ['"a"'])
  })

  it('follow the draft that they name', () => {
    for (const $schema of [DRAFT_7, DRAFT_2019])
      assertVerdicts(
        { $schema, items: [{ type: 'string' }], additionalItems: false },
        ['["a"]'],
        ['[1]', '["a",1]'],
      )
    const sibling = { $ref: '#/definitions/n', maximum: 1, definitions: { n: { type: 'number' } } }
    assertVerdicts({ $schema: DRAFT_7, ...sibling }, ['2'], ['"a"'])
    assertVerdicts({ $schema: DRAFT_2019, ...sibling }, ['1'], ['2', '"a"'])
    assertVerdicts({ $schema: DRAFT_7.replace('7', '4'), minimum: 0, exclusiveMinimum: true }, ['1'], ['0'])
    assertVerdicts(
      { if: { properties: { a: { const: 1 } } }, unevaluatedProperties: false },
      ['{"a":1}'],
      ['{"b":1}', '{"a":2}'],
    )
  })

  it('resolve every kind of local reference', () => {
    const parts = {
      'a/b c': { $anchor: 'count', type: 'integer' },
      own: { $id: 'own.json', type: 'integer' },
    }
    for (const $ref of ['#/parts/a~1b%20c', '#count', 'own.json', 'https://example.com/main.json#count'])
      assertVerdicts({ $id: 'https://example.com/main.json', items: { $ref }, parts }, ['[1]'], ['["a"]'])
    assertVerdicts({ type: 'array', items: { $ref: '#' } }, ['[[[]]]'], ['[[1]]'])
    for (const [anchor, items] of [
      [{ $dynamicAnchor: 'node' }, { $dynamicRef: '#node' }],
      [{ $schema: DRAFT_2019, $recursiveAnchor: true }, { $recursiveRef: '#' }],
    ])
      assertVerdicts(
        { ...anchor, $ref: 'tree', maxItems: 1, $defs: { tree: { $id: 'tree', ...anchor, items } } },
        ['[[1]]'],
        ['[[1,2]]'],
      )
  })

  it('check formats', () => {
    for (const [format, valid, invalid] of [
      ['date-time', '2026-03-05T10:11:12.123456789+01:00', '2026-02-30T10:11:12Z'],
      ['duration', 'PT1H', '1h'],
      ['uri', 'urn:plant:7', '/relative'],
      ['uri-reference', '/relative?a=1', 'a b'],
      ['uri-template', '/ovens/{oven.id}', '/ovens/{id'],
      ['iri', 'https://example.com/öfen', 'öfen'],
      ['email', '"night shift"@example.com', 'a..b@example.com'],
      ['ipv6', '::1', '1'],
      ['uuid', '0f8fad5b-d9cb-469f-a165-70867728950e', '0f8fad5b'],
    ])
      assertVerdicts({ format }, [JSON.stringify(valid), '1'], [JSON.stringify(invalid)])
  })

  it('are refused for a part that would not be enforced, with its place and the remedy', () => {
    const issuesOf = (schema: object) =>
      rulesSchema
        .safeParse([{ name: 'r', filters: ['t'], schema }])
        .error?.issues.map(({ path, message }) => `${path.join('.')}: ${message}`)
    for (const [schema, expected] of [
      [
        { properties: { a: { requierd: ['b'] } } },
        /^0.schema: requierd at #\/properties\/a .* spelling, or prefix it with x-/,
      ],
      [{ $ref: '#/$defs/a', $defs: { a: { maxlength: 1 } } }, /^0.schema: maxlength at #\/\$defs\/a /],
      [
        { $schema: DRAFT_7, unevaluatedProperties: false },
        /^0.schema: unevaluatedProperties .* change \$schema/,
      ],
      [{ items: { format: 'datetime' } }, /^0.schema: the format datetime at #\/items .* spelling/],
      [
        { $schema: DRAFT_7, $ref: '#/definitions/a', required: ['b'], definitions: { a: {} } },
        /^0.schema: required at # .* move \$ref into allOf/,
      ],
      [{ const: 2 ** 60 }, /^0.schema: an integer above 2\^53 at # .* as a string/],
      [{ $schema: 'urn:own' }, /^0.schema: .* is not supported[^\n]*$/],
    ] as const)
      assert.match(issuesOf(schema)?.join('\n') ?? '', expected)
    assert.equal(
      issuesOf({ title: 't', 'x-unit': 'K', properties: { requierd: { const: { other: 1 } } } }),
      undefined,
    )
  })

  it('may have the formats that name a storage type', () => {
    for (const format of ['int32', 'uint8', 'double', 'byte'])
      assert.deepEqual(compile({ format }).warnings, [])
  })

  it('that are stored do not block a change of other rules', () => {
    const stored = { name: 'old', filters: ['t'], schema: { format: 'datetime' } }
    const schema = replacementSchema([stored], context.limits)
    assert.equal(schema.safeParse([stored, { name: 'new', filters: ['t'], drop: true }]).error, undefined)
    assert.match(schema.safeParse([{ ...stored, filters: ['u'] }]).error?.message ?? '', /is not checked/)
  })

  it('that are stored still load, with a warning of everything that is not enforced', () => {
    const schema = {
      type: 'object',
      'x-unit': { $ref: 'remote' },
      $async: true,
      properties: { a: { requierd: ['b'], format: 'datetime', const: 2 ** 60 } },
    }
    assertVerdicts(schema, ['{}'], ['1'])
    assert.deepEqual(warningsWithoutRemedy(schema), [
      'rule r: $async at # checks nothing: unknown keyword',
      'rule r: requierd at #/properties/a checks nothing: unknown keyword',
      'rule r: an integer above 2^53 at #/properties/a is rounded, so its neighbours match too',
      'rule r: the format datetime at #/properties/a is not checked',
    ])
  })

  it('warn that a property named __proto__ is not checked', () => {
    assert.deepEqual(warningsWithoutRemedy({ properties: { ['__proto__']: { type: 'string' } } }), [
      'rule r: the property __proto__ at #/properties is not checked',
    ])
  })

  it('are refused with the name of the unsupported part', () => {
    for (const [schema, error] of [
      [{ $ref: 'https://example.com/a.json' }, 'remote reference https://example.com/a.json'],
      [{ pattern: '^(?!a)' }, 'pattern ^(?!a) is not supported'],
      [{ patternProperties: { '(a)\\1': false } }, 'pattern (a)'],
      [{ $schema: 'urn:own' }, 'urn:own'],
      [{ anyOf: [{ $ref: '#' }] }, '#/anyOf/0 forms an endless loop'],
      [{ $ref: '#/$defs/a', $defs: { a: { minimum: 'low' } } }, '#/$defs/a/minimum must be number'],
    ] as const)
      assert.throws(
        () => compile(schema),
        ({ message }: Error) => message.includes(error),
        error,
      )
  })

  it('compute multipleOf in decimal, and see all digits of large integers', () => {
    const tenths = Array.from({ length: 1000 }, (_, at) => String((at - 500) / 10))
    assertVerdicts(
      { multipleOf: 0.1 },
      [...tenths, '1e30', '21.399999999999999'],
      ['21.55', '0.1000000001', '1e-30'],
    )
    assertVerdicts({ items: { multipleOf: 10 } }, ['[1798765432123456790]'], ['[1798765432123456789]'])
    assertVerdicts(
      { properties: { ids: { uniqueItems: true } } },
      ['{"ids":[1798765432123456789,1798765432123456790,1,"1"]}'],
      ['{"ids":[{"a":1,"b":2},{"b":2.0,"a":1}]}'],
    )
  })

  it('accept a large payload whose patterns have length bounds', () => {
    const names = JSON.stringify(
      Array.from({ length: 5000 }, (_, at) => `plant1.line2.oven${at}.temperature`),
    )
    for (const pattern of ['^[\\w.-]{1,255}$', '^.{1,1000}$', '[a-z]{1,255}', '^(\\w{1,63}\\.)*\\w{1,63}$'])
      assertVerdicts({ items: { pattern } }, [names], ['[""]'])
  })

  it('match patterns as JavaScript does', async () => {
    const atom = fc.constantFrom(
      'a',
      'b+',
      '.',
      '\\b',
      '\\B',
      '^',
      '$',
      '|',
      '(a|b ?)*',
      '[^a]{1,2}',
      '😀?',
      '(a*)*',
    )
    const text = fc.string({ unit: fc.constantFrom('a', 'b', ' ', '\n', 'é'), maxLength: 5 })
    await fc.assert(
      fc.property(
        fc.string({ unit: atom, maxLength: 5 }),
        fc.array(text, { minLength: 10 }),
        (pattern, texts) => {
          const violationOf = validatorOf({ pattern })
          for (const one of texts)
            assert.equal(violationOf(JSON.stringify(one)) === undefined, new RegExp(pattern, 'u').test(one))
        },
      ),
    )
    assertVerdicts({ pattern: '^.$' }, ['"😀"'], ['"😀😀"'])
  })

  it('bound the work of references that multiply', () => {
    const twice = ($ref: string) => ({ allOf: [{ $ref }, { $ref }] })
    const $defs = Object.fromEntries(Array.from({ length: 40 }, (_, at) => [at, twice(`#/$defs/${at + 1}`)]))
    assert.match(validatorOf({ $ref: '#/$defs/0', $defs: { ...$defs, 40: {} } })('1') ?? '', /too long/)
    assert.match(validatorOf({ items: twice('#') })('['.repeat(60) + ']'.repeat(60)) ?? '', /too long/)
  })

  it('validate a long list under a long name, with a reference that fails for most items', () => {
    const list = [...Array(80_000).keys(), 'last']
    const schema = {
      additionalProperties: { uniqueItems: true, contains: { $ref: '#/$defs/s' } },
      $defs: { s: { type: 'string' } },
    }
    assertVerdicts(schema, [JSON.stringify({ ['/'.repeat(400_000)]: list })], ['{"a":[1]}'])
  })
})
