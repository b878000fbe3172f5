import assert from 'node:assert/strict'
import { markStep, type RetainedFrame } from '../../routing/wire/retained-frame-codec.ts'
import { A0, A1, B0, B1, C0, C1, SharingStage } from '../sim/support/sharing-stage.ts'

describe('a reader that hands its messages to an outdated source', function () {
  this.timeout(120_000)

  const endsComparison = (frame: RetainedFrame): boolean =>
    frame.type === 'mark' && frame.step === markStep.done

  /** Holds back the handover to A0 until just before A0 handles an anti-entropy frame that satisfies `isDue`. */
  function delayHandover(stage: SharingStage, isDue = endsComparison): (() => boolean)[] {
    const { sync, sharedIndex } = stage.broker(A0).retainedReplication
    const { source } = sharedIndex
    const [handleRequest, handleSync] = [source.handle.bind(source), sync.handle.bind(sync)]
    const held: (() => boolean)[] = []
    source.handle = (link, frame) => {
      if (frame.type !== 'store') return handleRequest(link, frame)
      held.push(() => handleRequest(link, frame))
      return true
    }
    sync.handle = (from, frame, byteCount) => {
      if (isDue(frame)) {
        source.handle = handleRequest
        for (const release of held.splice(0)) release()
      }
      return handleSync(from, frame, byteCount)
    }
    return held
  }

  async function assertStaysDeleted(stage: SharingStage, held: readonly unknown[]): Promise<void> {
    await stage.pass(20_000)

    assert.equal(held.length, 0)
    for (const worker of [A0, B0]) {
      assert.equal(await stage.valueOn(worker, 'deleted'), undefined)
      assert.equal(await stage.valueOn(worker, 'live'), 'value')
    }
  }

  it('does not restore a deleted message while the source compares with a peer', async () => {
    const stage = await SharingStage.start({ retained: { retainedTombstoneTtlMs: 20_000 } })
    stage.crash(A0, A1)
    await stage.pass(25_000)
    await stage.publish(B1, 'deleted', 'value')
    await stage.publish(B1, 'live', 'value')
    await stage.publish(B0, 'deleted', '')
    await stage.pass(6000)
    await stage.publish(B0, 'other', 'value')
    stage.crash(B0, B1, C0, C1)
    await stage.pass(40_000)

    await stage.restart(A0, A1)
    const held = delayHandover(stage)
    stage.node(B1).boot()
    await stage.until(() => held.length > 0, 60_000, 10)
    await stage.restart(B0)
    await assertStaysDeleted(stage, held)
  })

  /** B0's tombstone expires during the shutdown but outlasts the startup sweep, which drops only an earlier one. */
  async function shutDownAfterDeletion(): Promise<{ stage: SharingStage; publishedAtMs: number }> {
    const stage = await SharingStage.start({ retained: { retainedTombstoneTtlMs: 20_000 } })
    stage.crash(A0, A1)
    await stage.pass(25_000)
    await stage.publish(B0, 'earlier', 'value')
    await stage.publish(B0, 'earlier', '')
    await stage.pass(21_000)
    // Sweeps run on the minute.
    await stage.pass(60_000 - (stage.world.clock.wallNow() % 60_000))
    const publishedAtMs = stage.world.clock.wallNow()
    await stage.publish(B1, 'deleted', 'value')
    await stage.publish(B1, 'live', 'value')
    await stage.publish(B0, 'deleted', '')
    await stage.pass(6000)
    await stage.publish(B0, 'other', 'value')
    stage.crash(B0, B1, C0, C1)
    await stage.pass(20_000)
    await stage.restart(A0, A1)
    return { stage, publishedAtMs }
  }

  it('does not restore a deleted message whose tombstone the peer drops during the comparison', async () => {
    const { stage, publishedAtMs } = await shutDownAfterDeletion()
    const held = delayHandover(
      stage,
      frame => frame.type === 'coverage' && frame.coverage.forgottenMs >= publishedAtMs,
    )
    stage.node(B1).boot()
    await stage.until(() => held.length > 0, 60_000, 10)
    await stage.restart(B0)
    await assertStaysDeleted(stage, held)
  })

  it('does not restore a deleted message whose tombstone the peer drops just after the comparison', async () => {
    const { stage } = await shutDownAfterDeletion()
    const held = delayHandover(stage)
    stage.node(B1).boot()
    await stage.until(() => held.length > 0, 60_000, 10)
    stage.node(B0).boot()
    await stage.until(() => stage.node(B0).broker !== undefined, 10_000, 1)
    const { retained } = stage.broker(B0).mqtt
    // B0 sends the expired tombstone instead, which A0 does not store.
    retained.dropIfExpiredTombstone = () => false
    await stage.until(() => held.length === 0, 10_000, 1)
    retained.sweep()
    await assertStaysDeleted(stage, held)
  })
})
