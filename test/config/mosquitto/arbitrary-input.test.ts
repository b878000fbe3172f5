import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { DIRECTIVES } from '../../../src/config/mosquitto/directives.ts'
import { crossFieldFaults } from '../../../src/config/cross-field-rules.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { GrapevineError } from '../../../core/errors.ts'
import { convertText, nested } from './conversion.ts'

const value = fc.oneof(
  fc.constantFrom(
    'true',
    'false',
    '1',
    '0 # no',
    'ipv6',
    'websockets',
    'lo',
    '::',
    '7d',
    'a mosquitto_acl_file.so',
  ),
  fc.integer().map(String),
  fc.string({ unit: 'binary', maxLength: 8 }),
)
const anyLine = fc
  .tuple(
    fc.constantFrom(...DIRECTIVES.keys(), 'plugin_opt_acl_file', '#', ''),
    fc.constantFrom(' ', '  ', '\t'),
    value,
  )
  .map(parts => parts.join(''))
const validLine = fc.oneof(
  fc.constantFrom(
    'allow_anonymous true',
    'listener_allow_anonymous false',
    'password_file p',
    'protocol websockets',
    'certfile c\nkeyfile k',
    'certfile d\nkeyfile k\ncafile a\nrequire_certificate 1',
    'enable_proxy_protocol 2',
    'use_identity_as_username true',
    'socket_domain ipv4',
    'listener 8080',
    'listener 7883 ::1',
    'acl_file a',
  ),
  fc.integer({ min: 0, max: 65_535 }).map(port => `listener ${port}`),
  fc
    .tuple(fc.constantFrom(...[...DIRECTIVES.keys()].filter(name => /max_|_limit|sys_/.test(name))), fc.nat())
    .map(parts => parts.join(' ')),
)

/**
 * Returns whether the text converts. If it does, asserts that the configuration is valid, except that it may admit no client.
 * If it does not, asserts that the errors have line numbers.
 */
async function convertsOrExplains(text: string | Uint8Array): Promise<boolean> {
  try {
    const { values, notes } = await convertText(text)
    const faults = crossFieldFaults(configSchema.parse(nested(values)))
    const isClosed =
      notes.some(note => note.includes('before starting Grapevine')) || values.get('mqtt.enabled') === false
    assert.deepEqual(
      faults.filter(({ path }) => !(isClosed && ['auth.anonymous', 'mqtt.enabled'].includes(path))),
      [],
    )
    return true
  } catch (error) {
    if (!(error instanceof GrapevineError)) throw error
    for (const fault of error.message.split('\n').slice(1)) {
      assert.match(fault, /^ {2}(mosquitto\.conf line \d+: \S|and \d+ more)/)
      assert.doesNotMatch(fault, /undefined|is not a function/)
    }
    return false
  }
}

describe('the mosquitto.conf parser on arbitrary input', () => {
  it('gives a valid configuration or errors with line numbers for random sequences of directives', async () => {
    const line = fc.oneof({ arbitrary: validLine, weight: 8 }, { arbitrary: anyLine, weight: 1 })
    const start = fc.constantFrom('', 'listener 1883', 'per_listener_settings true\nlistener 1883')
    let converted = 0
    await fc.assert(
      fc.property(start, fc.array(line), async (first, lines) => {
        if (await convertsOrExplains([first, ...lines].join('\n'))) converted++
      }),
      { seed: 1883, numRuns: 1500 },
    )
    assert.ok(converted > 200, `only ${converted} inputs converted`)
  })

  it('gives a valid configuration or errors with line numbers for random bytes', async () => {
    const property = fc.property(fc.uint8Array({ size: 'medium' }), async bytes => {
      await convertsOrExplains(bytes)
    })
    await fc.assert(property, { seed: 1883, numRuns: 300 })
  })

  it('rejects invalid input with very long lines or very many lines without hanging', async () => {
    const texts = [
      `acl_file a${' '.repeat(500_000)}b`,
      'x'.repeat(500_000),
      'x\n'.repeat(20_000),
      'listener 1\n'.repeat(5000),
    ]
    for (const text of texts) assert.equal(await convertsOrExplains(text), false)
  })
})
