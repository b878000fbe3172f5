import assert from 'node:assert/strict'
import { preferredWorker } from '../../core/preferred-worker.ts'

const clientIds = Array.from({ length: 8000 }, (_, index) => `device-${index}`)

describe('The preferred worker of a client', () => {
  it('is distributed evenly across workers', () => {
    const counts = [0, 0, 0, 0]
    for (const clientId of clientIds) counts[preferredWorker(clientId, 4)]!++
    for (const count of counts) assert(count > 1800 && count < 2200, counts.join())
  })

  it('either stays the same or changes to the new worker when a worker is added', () => {
    const moved = clientIds.filter(clientId => preferredWorker(clientId, 4) !== preferredWorker(clientId, 3))
    assert(moved.length > 1800 && moved.length < 2200)
    assert(moved.every(clientId => preferredWorker(clientId, 4) === 3))
  })
})
