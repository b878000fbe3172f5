import assert from 'node:assert/strict'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { waitForCensus } from '../../../bench/mesh/wait-for-census.ts'
import type { Lab } from '../../../sim/calibrate/lab.ts'

/** Runs `use` with a fake admin API that returns `answers` in order and then repeats the last one. */
async function withAdmin(
  answers: readonly object[],
  use: (url: string, looks: () => number) => Promise<void>,
): Promise<void> {
  let looks = 0
  const server = createServer((_request, response) => {
    response.end(JSON.stringify(answers[Math.min(looks++, answers.length - 1)]))
  })
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  try {
    await use(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, () => looks)
  } finally {
    await new Promise(resolve => server.close(resolve))
  }
}

function labWith(signal: AbortSignal): Lab {
  return { cores: null, windowMs: 1, repetitions: 1, size: 1, signal, progress: () => {} }
}

const follows = { census: null }
const counts = { census: { sessions: null } }
const counted = { census: { sessions: [] } }

describe('waitForCensus', () => {
  it('waits until whichever node is the leader has finished counting the sessions of the cluster', async () => {
    await withAdmin([follows], async follower => {
      await withAdmin([follows, counts, counted], async (leader, looks) => {
        await waitForCensus(labWith(new AbortController().signal), [follower, leader])
        assert.equal(looks(), 3)
      })
    })
  })

  it('rejects when the calibration is aborted', async () => {
    const stop = new AbortController()
    await withAdmin([follows], async follower => {
      const waiting = waitForCensus(labWith(stop.signal), [follower])
      stop.abort(new Error('stopped'))
      await assert.rejects(waiting, /stopped/)
    })
  })
})
