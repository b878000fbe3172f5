import assert from 'node:assert/strict'
import { PIPELINE, ScriptedSender, SINK, TIMEOUT_MS } from './scripted-sender.ts'

describe("a sender's timeout", () => {
  it('runs from the last progress of a batch', async () => {
    const script = new ScriptedSender(SINK)
    const stallsAtMs = script.clock.now() + 10 * TIMEOUT_MS
    script.progress = () => Math.min(script.clock.now(), stallsAtMs)
    script.respond = () => 'hang'
    script.enqueue(1)
    await script.pass((10.9 * TIMEOUT_MS) / 1000)
    assert.equal(script.sender.status().failures, 0)
    await script.pass(1)
    assert.match(script.sender.status().lastError?.text ?? '', /^timeout: no acknowledgement/)
  })

  it('does not run for a batch while earlier ones are being acknowledged', async () => {
    const script = new ScriptedSender(PIPELINE)
    script.latencyMs = ([first]) => 0.9 * TIMEOUT_MS * (1 + (first?.number ?? 0) / PIPELINE.batchMessagesMax)
    script.enqueue(PIPELINE.inflightMax)
    await script.assertDrains(60)
    assert.deepEqual([script.sender.status().failures, script.duplicates], [0, 0])
  })
})
