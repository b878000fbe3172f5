import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { QueueDeclaration } from '../../core/ports/queues.ts'
import { partsOf } from '../../core/queues/queue-partitions.ts'
import * as setting from '../../src/queues/queue-setting.ts'
import type * as update from '../../src/queues/queue-update.ts'
import * as codec from '../../src/storage/session-record-codec.ts'
import { releasedSoftware } from './released-software.ts'

const queue: QueueDeclaration = {
  ...{ name: 'jobs', id: 'q', filters: [], maxBytes: 100, inflightMax: 1, ackTimeoutMs: 1, attemptsMax: 1 },
  ...{ partitions: 2, resizeNumber: 1, resizeId: 'r' },
}

// A dropped id would make a partition look as if it came from a rival resize (`areRivalResizes`).
describe('Release 0.6.0, which does not know the id of a resize', function () {
  this.timeout(300_000)

  async function released<Module>(path: string): Promise<Module> {
    return (await import(pathToFileURL(join(await releasedSoftware('f71a6dc8'), path)).href)) as Module
  }

  it('keeps it when it updates a declaration', async () => {
    const { queueSetting } = await released<typeof setting>('src/queues/queue-setting.ts')
    const { updatedDeclaration } = await released<typeof update>('src/queues/queue-update.ts')
    const read = queueSetting.decode(setting.queueSetting.encode(queue), 'jobs') as QueueDeclaration
    const written = queueSetting.encode(updatedDeclaration(read, { ackTimeoutMs: 2 }) as QueueDeclaration)
    assert.deepEqual(setting.queueSetting.decode(written, 'jobs'), { ...queue, ackTimeoutMs: 2, revision: 1 })
  })

  it('keeps it when it rewrites the session record of a partition', async () => {
    const { decodeSession, encodeSession } = await released<typeof codec>(
      'src/storage/session-record-codec.ts',
    )
    const stored = codec.encodeSession('key', {
      token: { epoch: 1, revision: 2 },
      expiryIntervalSeconds: 60,
      disconnectedAtMs: undefined,
      queue: { declaration: partsOf(queue)[0] as QueueDeclaration, positionsTo: 3 },
    })
    const rewritten = encodeSession('key', decodeSession('key', stored, 'c').session)
    const declaration = codec.decodeSession('key', rewritten, 'c').session.queue?.declaration
    assert.deepEqual([declaration?.resizeId, declaration?.part?.of.resizeId], ['r', 'r'])
  })
})
