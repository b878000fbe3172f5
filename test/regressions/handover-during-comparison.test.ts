import assert from 'node:assert/strict'
import { markStep } from '../../routing/wire/retained-frame-codec.ts'
import { A0, A1, B0, B1, C0, C1, SharingStage } from '../sim/support/sharing-stage.ts'

describe('a reader that hands its messages to an outdated source', function () {
  this.timeout(120_000)

  /** Holds back the handover to A0 until just before its next comparison ends. */
  function delayHandover(stage: SharingStage): (() => boolean)[] {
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
      if (frame.type === 'mark' && frame.step === markStep.done) {
        source.handle = handleRequest
        for (const release of held.splice(0)) release()
      }
      return handleSync(from, frame, byteCount)
    }
    return held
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
    await stage.pass(20_000)

    assert.equal(held.length, 0)
    for (const worker of [A0, B0]) {
      assert.equal(await stage.valueOn(worker, 'deleted'), undefined)
      assert.equal(await stage.valueOn(worker, 'live'), 'value')
    }
  })
})
