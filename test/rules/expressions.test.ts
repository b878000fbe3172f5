import assert from 'node:assert/strict'
import { Compiler } from '../../src/rules/pipeline/expression.ts'
import { MESSAGE_VARIABLES, MessageScope } from '../../src/rules/pipeline/scope.ts'
import { payloadTemplate, textTemplate, topicTemplate } from '../../src/rules/pipeline/template.ts'
import { encodeUserProperty } from '../../src/mqtt/wire/properties.ts'

const compiler = new Compiler(MESSAGE_VARIABLES)
const properties = encodeUserProperty('line', '2')
const scopeOf = (payload: string | Buffer, clientId = 'oven') =>
  new MessageScope(
    { topic: 'a/b/c', payload: Buffer.from(payload), qos: 1, retain: false, properties },
    clientId,
    1500,
  )

describe('expressions', () => {
  it('read the topic, payload and properties', () => {
    assert.ok(compiler.condition('json[0].constructor == "y"')(scopeOf('[{"constructor":"y"}]')))
    const scope = scopeOf('{"x":81,"tags":["a"],"inner":{"a":"y"},"none":null}')
    for (const source of [
      'json.x > 80 && json.x == 81 && json.x * 2.0 == 162.0 && json.x in [81]',
      'levels[1] == "b" && tail(1) == "b/c" && qos == 1 && !retain && size == size(text)',
      '"a" in json.tags && json.tags == ["a"] && "x" in json && size(json.inner) == 1',
      'json.inner.a == "y" && !has(json.toString) && json.none == null',
      'props.line == "2" && !has(props.other) && json.?y.orValue(1) == 1 && type(json.x) == double',
      'topic.contains("/b/") && now == 1500 && time == "1970-01-01T00:00:01.500Z"',
    ])
      assert.equal(compiler.condition(source)(scope), true, source)
  })

  it('are refused if they are invalid or could run for long', () => {
    for (const [source, error] of [
      ['text.matches("(a+)+$")', /matches is not available/],
      ['{"k": [json.all(x, true)]}.k[0]', /all is not available/],
      ['json.?a.orValue(json.exists(x, x))', /exists is not available/],
      ['json.a.contains(json.b)', /string literal/],
      ['json.a in json.b', /only one side/],
      [Array(150).fill('retain').join('||'), /maxAstNodes/],
      ['clientid == ""', /Unknown variable/],
      ['topic', /must have the type bool/],
      ['tail(qos) == ""', /number of a level/],
    ] as const)
      assert.throws(() => compiler.condition(source), error, source)
  })

  it('explain an unsuitable payload without quoting it', () => {
    const condition = compiler.condition('json.x > 80')
    for (const [payload, error] of [
      ['secret', /: the payload is not JSON$/],
      [Buffer.from([0x22, 0xff, 0x22]), /not UTF-8/],
      [`"${'x'.repeat(10_000_000)}"`, /above 1048576 bytes/],
      ['['.repeat(500_000) + ']'.repeat(500_000), /more than 64 levels/],
      ['{}', /No such key: x/],
      ['{"x":"hot"}', /no such overload/],
    ] as const)
      assert.throws(() => condition(scopeOf(payload)), error)
  })

  it('derive no type from the nesting of a payload, because the library never frees one', () => {
    assert.throws(() => compiler.condition('json.x > 80')(scopeOf('{"x":[{"a":[1]}]}')), {
      message: /^(?!.*map).*list/,
    })
  })
})

describe('templates', () => {
  it('produce JSON in which a single placeholder keeps its type', () => {
    const template = {
      n: '${json.n}',
      at: '${now}',
      s: '${json.s}!',
      absent: '${json.?y}',
      list: [1, '${props}'],
    }
    const text = payloadTemplate(compiler, template)(scopeOf('{"n":1.5,"s":"\\"\\n"}'))
    assert.deepEqual(JSON.parse(text), {
      n: 1.5,
      at: 1500,
      s: '"\n!',
      absent: null,
      list: [1, { line: '2' }],
    })
    assert.throws(() => payloadTemplate(compiler, { n: '${json}' })(scopeOf('1e999')), /not finite/)
  })

  it('allow braces within a placeholder', () => {
    assert.equal(
      textTemplate(compiler, `{\${{"b": "}"}[levels[1]]} it's \${'\${'}`)(scopeOf('')),
      "{} it's ${",
    )
    assert.throws(() => textTemplate(compiler, '${topic'), /closing brace/)
  })

  it('do not let a value add topic levels', () => {
    const topic = topicTemplate(compiler, 'x/${clientId}/${tail(1)}')
    assert.equal(topic(scopeOf('')), 'x/oven/b/c')
    assert.throws(() => topic(scopeOf('', 'a/b')), /must not contain \//)
    assert.throws(() => topicTemplate(compiler, '$SYS/${topic}'), /begins with \$/)
  })

  it('escape line protocol', () => {
    const line = textTemplate(compiler, 'm,t=${lpTag(clientId)} f=${lpString(text)}')
    assert.equal(line(scopeOf('"\\', 'a, =b')), 'm,t=a\\,\\ \\=b f="\\"\\\\"')
    assert.throws(() => line(scopeOf('', 'a\\')), /backslash/)
  })
})
