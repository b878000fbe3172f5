import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { Compiler } from '../../src/rules/pipeline/expression.ts'
import { MESSAGE_VARIABLES, MessageScope } from '../../src/rules/pipeline/scope.ts'
import { textTemplate } from '../../src/rules/pipeline/template.ts'

function render(source: string, payload: string | Buffer = '{}'): string {
  const message = {
    topic: 'a',
    payload: Buffer.from(payload),
    qos: 1,
    retain: false,
    properties: undefined,
  } as const
  return textTemplate(new Compiler(MESSAGE_VARIABLES), `\${${source}}`)(new MessageScope(message, '', 0))
}

/** Each expression gives its string, or fails with its pattern. */
function assertResults(results: Record<string, string | RegExp>, payload?: string | Buffer): void {
  for (const [source, expected] of Object.entries(results)) {
    if (typeof expected === 'string') assert.equal(render(source, payload), expected, source)
    else assert.throws(() => render(source, payload), expected, source)
  }
}

describe('values in expressions', () => {
  it('refuse a time that is not written as in RFC 3339', () => {
    assertResults({
      'timestamp("Tue, 14 Nov 2023 22:13:20 GMT")': /RFC 3339/,
      'timestamp("05.03.2026 10:11:12 UTC")': /RFC 3339/,
    })
  })

  it('convert -2^63 to int only if it cannot be the result of rounding', () => {
    assertResults({ 'int(-9223372036854775808.0)': /range/ })
    assert.equal(render('int(json.n)', '{"n":-9223372036854775808}'), '-9223372036854775808')
  })

  it('convert a string to an infinite double only if it names infinity', () => {
    assertResults({
      'double("1e999") > 0.0': /range/,
      'double("-1e999") < 0.0': /range/,
      'double("Infinity") > 1e308 && double("-inf") < -1e308 && double("NaN") != double("NaN")': 'true',
      'double("")': /not a number/,
      'double(" 1")': /not a number/,
      'double("1x")': /not a number/,
    })
  })

  it('keep every digit of a 64-bit integer that is passed through', async () => {
    const sources = [
      'json.n',
      'json.?n',
      'json.?x.orValue(json.list[0].n)',
      'retain ? 0.0 : json.n',
      'string(json.n)',
      '[json.n][0]',
    ]
    await fc.assert(
      fc.property(
        fc.bigInt(-(2n ** 63n), 2n ** 64n - 1n),
        fc.constantFrom('a', 'constructor', '__proto__'),
        (n, name) => {
          const payload = `{"text":"\\"${n}\\\\","n":${n},"list":[{"n":${n}}],"${name}":${n}}`
          assert.equal(render('json', payload), payload)
          for (const source of [...sources, n < 0n ? 'int(json.n)' : 'uint(json.n)'])
            assert.equal(render(source, payload), String(n))
        },
      ),
    )
  })

  it('keep long decimals, and print other numbers as doubles', () => {
    assert.equal(
      render('json', '[0.12345678901234567890123,1e-400,1.50000000000000000,2.0,9007199254740993.0]'),
      '[0.12345678901234567890123,1e-400,1.5,2,9007199254740993]',
    )
  })

  it('compare large integers exactly, and compute with them as doubles', () => {
    assertResults(
      {
        'json.a != json.b && json.a < json.b && json.b > 9007199254740992 && json.b > 1.5': 'true',
        'json.b == 9007199254740993 && json.b == 9007199254740993u && json.b == 9007199254740993.0': 'true',
        'json.b in [9007199254740993] && !(json.a in [9007199254740993])': 'true',
        'json.list == [json.b] && json.list != [json.a] && {"n": json.b} == {"n": json.list[0]}': 'true',
        'type(json.b) == double && !has(json.b.integer) && json.b != "9007199254740993"': 'true',
        '[json.b + 0.0, -json.b, double(json.b)]': '[9007199254740992,-9007199254740992,9007199254740992]',
        'json.b + 1': /no such overload/,
        'json.b > "a"': /no such overload/,
      },
      '{"a":9007199254740992,"b":9007199254740993,"list":[9007199254740993]}',
    )
  })

  it('convert as CEL specifies', () => {
    assertResults({
      '[int(-2.7), int("+12"), int(7u), uint(2.7), uint("18446744073709551615")]':
        '[-2,12,7,2,18446744073709551615]',
      '[double(3u), double("1e3"), bool("true"), string(3u), dyn(1) == 1.0]': '[3,1000,true,"3",true]',
      'int(1e19)': /range/,
      'int(9223372036854775808u)': /range/,
      'int("")': /not a decimal/,
      'int("0b11")': /not a decimal/,
      'uint(-0.5)': /overflow/,
      'string(bytes("é"))': 'é',
      'string(timestamp(10))': '1970-01-01T00:00:10Z',
      'int(timestamp("1969-12-31T23:59:59.5Z"))': '-1',
      'type(timestamp(timestamp(0))) == google.protobuf.Timestamp': 'true',
      '[duration("1h1.5m"), duration("-1ns"), string(duration("0"))]': '["3690s","-0.000000001s","0s"]',
      'duration("1d")': /expected a duration/,
    })
  })

  it('read times to the nanosecond', () => {
    assertResults(
      {
        'timestamp("2026-03-05t10:11:12.123456789+01:30")': '2026-03-05T08:41:12.123456789Z',
        'timestamp("2016-12-31T23:59:60Z")': '2017-01-01T00:00:00.000Z',
        'timestamp(json.s)': '2023-11-14T22:13:20.100Z',
        'timestamp(json.ns, "ns")': '2023-11-14T22:13:20.123456789Z',
        'epoch(timestamp("1700000000123456", "us"), "ms")': '1700000000123',
        'timestamp(json.ns, "ns") - timestamp(json.s)': '0.023456789s',
        'duration("1ns") + timestamp(0) > timestamp(0) && timestamp(1) == timestamp(1000, "ms")': 'true',
        'timestamp(json.ns)': /may need its unit/,
        'timestamp(1, "min")': /unit of timestamp/,
        'timestamp("2026-02-30T00:00:00Z")': /RFC 3339/,
        'timestamp("30 Feb 2026 10:11:12 GMT")': /RFC 3339/,
        'timestamp("the sensor with number 12")': /RFC 3339/,
      },
      '{"s":1700000000.1,"ns":1700000000123456789}',
    )
  })

  it('do not depend on the time zone of the node', () => {
    const { TZ } = process.env
    process.env['TZ'] = 'Asia/Tokyo'
    try {
      for (const text of ['2026-03-05T10:11:12.000', '2026-03-05 10:11:12', '2026-03-05T11:11:12+0100'])
        assert.equal(render('timestamp(text)', text), '2026-03-05T10:11:12.000Z', text)
    } finally {
      if (TZ === undefined) delete process.env['TZ']
      else process.env['TZ'] = TZ
    }
  })

  it('never replace or skip invalid bytes and characters', () => {
    assert.throws(() => render('json', '"\\ud800"'), /not valid Unicode/)
    assertResults(
      {
        '[payload, payload.base64(), payload.hex()]': '["AP8=","AP8=","00ff"]',
        'payload == fromHex("00FF") && payload == fromBase64("AP8")': 'true',
        payload: /convert bytes/,
        'string(payload)': /not UTF-8/,
        'fromHex("0g")': /not hexadecimal/,
        'fromBase64("A P8")': /not base64/,
        'bytes(payload.hex()).hex()': /cannot be nested/,
      },
      Buffer.from([0, 0xff]),
    )
  })

  it('can be tested with has behind an index, and replaced with null', () => {
    assertResults(
      {
        '[has(json["switch:0"].apower), has(json["switch:0"].other), has(json["switch:1"])]':
          '[true,false,false]',
        '[has(json.list[0].v), has(json.list[0].w), has(json.list[?1].v), has(props["a-b"])]':
          '[true,false,false,false]',
        'has(json.list[1].v)': /out of bounds/,
        '[retain ? 1.5 : null, retain ? null : "a", props.?unit.orValue(null)]': '[null,"a",null]',
        'retain ? 1.5 : "a"': /same type/,
      },
      '{"switch:0":{"apower":0},"list":[{"v":null}]}',
    )
  })
})
