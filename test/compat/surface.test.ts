import assert from 'node:assert/strict'
import { lastRelease, readRelease, releases, surfaceHere } from './released.ts'
import { losses, type Surface } from './surface.ts'

describe('compatibility of the public interface with earlier releases', () => {
  let surface: Surface

  before(async function () {
    this.timeout(60_000)
    surface = await surfaceHere()
  })

  for (const release of releases) {
    it(`keeps the commands, flags, configuration, admin API, exports and metrics of ${release}`, async () => {
      const lost = losses((await readRelease(release)).surface, surface)
      const message =
        `this tree breaks the public surface of release ${release}:\n  ${lost.join('\n  ')}\n` +
        'Restore the old names and add new ones beside them; see "Compatibility" in CONTRIBUTING.md.'
      assert.equal(lost.length, 0, message)
    })
  }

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
