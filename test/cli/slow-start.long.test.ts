import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { createAdminServer } from '../../src/admin/admin-server.ts'
import { adminOptions } from '../admin/fake-node.ts'

/** Makes the HTTP library take longer to load than a node has to respond. */
const SLOW_LOADER = `
  import { registerHooks } from 'node:module'
  registerHooks({
    resolve(specifier, context, next) {
      if (specifier === 'undici') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6000)
      return next(specifier, context)
    },
  })`

describe('An admin command on a busy machine', () => {
  it('does not count its own start against the node', async () => {
    const server = await createAdminServer(adminOptions({}))
    try {
      const loader = `data:text/javascript,${encodeURIComponent(SLOW_LOADER)}`
      const words = ['--import', loader, 'bin/grapevine.js', 'losses', '--admin', server.url]
      const { stdout } = await promisify(execFile)(process.execPath, words)
      assert.match(stdout, /^no discarded messages/)
    } finally {
      await server.close()
    }
  })
})
