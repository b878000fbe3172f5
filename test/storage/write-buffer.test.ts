import assert from 'node:assert/strict'
import { readdir } from 'node:fs/promises'
import { connectClient } from '../../bench/scale/clients.ts'
import { writeBufferBytesFor } from '../../src/storage/write-buffer.ts'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'

const MIB = 1024 * 1024

describe('the write buffer of the local store', function () {
  this.timeout(120_000)
  const { configOf, start, path } = inProcessNodes()

  it('has 8 MiB by default, and at most 64 MiB', () => {
    assert.deepEqual(
      [0, 1e6, 1e7, 1e8].map(count => writeBufferBytesFor(count) / MIB),
      [8, 8, 64, 64],
    )
  })

  async function flushesWithin20Mib(id: string, messagesMax: number): Promise<boolean> {
    const { mqttPort: port } = await start(configOf(id, { retained: { messagesMax } }))
    const client = await connectClient({ port }, 'writer')
    const payload = 'x'.repeat(MIB / 2)
    for (let i = 0; i < 40; i++)
      assert(await client.publishBatch([{ topic: `t/${i}`, payload, retain: true }]))
    await client.disconnect()
    return (await readdir(path(`${id}/store`))).some(file => file.endsWith('.ldb'))
  }

  it('grows with retained.messagesMax', async () => {
    assert.equal(await flushesWithin20Mib('small', 1e6), true)
    assert.equal(await flushesWithin20Mib('large', 1e7), false)
  })
})
