import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { SessionPageView } from '../../src/schemas/admin/sessions.ts'
import { api } from '../directory/support.ts'
import { until } from '../support/polling.ts'
import { startPrivateEtcd } from '../support/private-etcd.ts'
import { RawClient } from '../support/raw-client.ts'
import { releasedSoftware } from './released-software.ts'
import { readRelease } from './released.ts'
import { BrokerProcess } from '../support/broker-process.ts'

/** Calls `check` with a current node, while the client `pump` is connected to the node `old`, which runs `release`. */
async function besideRelease(release: string, check: (node: BrokerProcess) => Promise<void>): Promise<void> {
  const program = join(await releasedSoftware((await readRelease(release)).commit), 'bin/grapevine.js')
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-mixed-'))
  const etcd = await startPrivateEtcd()
  const flags = {
    'coordination.store': 'etcd',
    'coordination.etcd.endpoints': etcd.url,
    'mesh.host': '127.0.0.1',
    'mesh.port': '0',
    'sessions.copies': '1',
    'sessions.drainTimeoutMs': '0',
  }
  const old = BrokerProcess.withFlags(join(directory, 'old'), { ...flags, 'node.id': 'old' }, { program })
  const node = BrokerProcess.withFlags(join(directory, 'new'), flags)
  try {
    await Promise.all([old.untilReady(), node.untilReady()])
    const client = await RawClient.open(old.mqttPort, 5)
    await client.connect({ clientId: 'pump' })
    await until(
      async () =>
        (await node.ask<SessionPageView>('/api/v1/sessions?all=true')).sessions[0]?.nodeId === 'old',
    )
    await check(node)
    await client.settle()
  } finally {
    await Promise.all([old.stop(), node.stop()])
    await etcd.close()
    await rm(directory, { recursive: true })
  }
}

describe('operator tasks in a cluster with an older node', function () {
  this.timeout(600_000)

  it('list the sessions and history of release 114a115, and name it where it cannot take part', () =>
    besideRelease('114a115', async node => {
      assert.partialDeepStrictEqual(await node.ask('/api/v1/history?clientId=pump'), {
        events: [{ nodeId: 'old' }],
      })
      for (const path of ['sessions?all=true&user=ann', 'subscribers?topic=a'])
        assert.partialDeepStrictEqual(await node.ask(`/api/v1/${path}`), { outdated: ['old'] })
      const response = await fetch(`${node.adminUrl}/api/v1/session?clientId=pump`, { method: 'DELETE' })
      assert.match(await response.text(), /old, which owns the session, must be upgraded/)
    }))

  it('refuse to subscribe a session that release 54f231d owns', () =>
    besideRelease('54f231d', async node => {
      const { error } = await api(node, 'POST', 'session/subscriptions', { clientId: 'pump', filter: 'a' })
      assert.equal(error?.message, 'old, which owns the session, must be upgraded first')
    }))
})
