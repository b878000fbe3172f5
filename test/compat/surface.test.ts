import assert from 'node:assert/strict'
import { lastRelease, surfaceHere } from './released.ts'
import { losses, type Surface } from './surface.ts'

describe('compatibility of the public interface with the last release', () => {
  let surface: Surface

  before(async function () {
    this.timeout(60_000)
    surface = await surfaceHere()
  })

  it('keeps the commands, flags, configuration, admin API, exports and metrics', async () => {
    const lost = losses((await lastRelease()).surface, surface)
    const message =
      `this tree breaks the public surface of the last release:\n  ${lost.join('\n  ')}\n` +
      'See "Compatibility" in CONTRIBUTING.md.'
    assert.equal(lost.length, 0, message)
  })

  it('detects a removed name, a value that is no longer accepted and a new required parameter', async () => {
    const route = { of: 'route GET /health', what: 'parameter name' }
    const narrower = { ...surface, promises: surface.promises.slice(1), demands: [...surface.demands, route] }
    const wider = { ...(await lastRelease()).surface, values: { 'mqtt.port': [70_000], 'mqtt.prot': [1] } }
    assert.deepEqual(losses(wider, narrower), [
      'gone: command dev',
      'demanded anew: route GET /health parameter name',
      'refused: configuration mqtt.port: 70000',
      'gone: configuration key mqtt.prot',
    ])
  })
})
