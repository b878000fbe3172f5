import { socketInternals } from '../../../src/system/socket-internals.ts'

/** Defines a suite twice: as it runs on this Node.js version, and as it would run if the probe of the socket internals failed. */
export function describeBothModes(title: string, suite: (hasInternals: boolean) => void): void {
  describe(title, () => suite(true))
  describe(`${title} (without socket internals)`, () => {
    const { areAvailable } = socketInternals
    before(() => void (socketInternals.areAvailable = false))
    suite(false)
    after(() => void (socketInternals.areAvailable = areAvailable))
  })
}
