/** Defaults of the property tests, loaded into each mocha process. */
import * as fc from 'fast-check'

const seed = Number(process.env['PROPERTY_SEED'] ?? 1883)
if (!Number.isInteger(seed)) throw new Error('PROPERTY_SEED must be an integer')

fc.configureGlobal({
  seed,
  // Otherwise fast-check generates at most 2 × `minLength` + 10 elements, however large `maxLength` is.
  defaultSizeToMaxWhenMaxSpecified: true,
})
