import assert from 'node:assert/strict'
import { createAdminServer } from '../../src/admin/admin-server.ts'
import { adminOptions } from '../admin/fake-node.ts'
import { runCli } from './run-cli.ts'

describe('the names . and .. in a command', () => {
  it('are refused instead of being sent to a different route', async () => {
    const server = await createAdminServer(adminOptions())
    try {
      for (const command of ['queues delete ..', 'connectors resync .', 'tenants token acme .. --delete']) {
        const { code, stderr } = await runCli([...command.split(' '), '--admin', server.url])
        assert.deepEqual(
          [code, stderr],
          [1, 'grapevine: failed: the names . and .. cannot be part of a URL\n'],
        )
      }
    } finally {
      await server.close()
    }
  })
})
