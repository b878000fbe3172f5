import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { ADDON_PATH, loadAddon } from '../../../src/listeners/native/addon.ts'

export type TlsEngine = 'native' | 'node'

/** Defines a suite that fails if the addon does not load. Outside CI, it is skipped if the addon has not been built. */
export function describeNative(title: string, suite: (this: Mocha.Suite) => void): void {
  const define = existsSync(ADDON_PATH) || process.env['CI'] === 'true' ? describe : describe.skip
  define(title, function () {
    before(() => {
      const addon = loadAddon()
      if (typeof addon === 'string') assert.fail(addon)
    })
    suite.call(this)
  })
}

export function describeBothEngines(
  title: string,
  suite: (this: Mocha.Suite, engine: TlsEngine) => void,
): void {
  describe(`${title} (Node's TLS)`, function () {
    suite.call(this, 'node')
  })
  describeNative(`${title} (native TLS)`, function () {
    suite.call(this, 'native')
  })
}
