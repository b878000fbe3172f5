import assert from 'node:assert/strict'
import { queueClientId } from '../../core/queues/queue-names.ts'
import { check } from '../../sim/checkers/all-checkers.ts'
import type { DiskSample } from '../../sim/checkers/checker.ts'
import { History } from '../../sim/clients/history.ts'
import type { StoredBacklog } from '../../sim/world/disk-usage.ts'
import { OutcomeBuilder } from './support/outcome-builder.ts'

/** A large message counts about 3,080 bytes, so each floor holds three. */
const FLOORS = { sessionBytes: 9000, queueBytes: 9000, outboxBytes: 9000 }
const QUEUE = { name: 'q', filters: ['t/1'], inflightMax: 1, ackTimeoutMs: 1000, attemptsMax: 1 }

/** Returns the violations of a run whose disks are as `diskAt` says. By default, so little is free that the floors apply. */
function violationsOf({ history }: OutcomeBuilder, diskAt: (atMs: number) => Partial<DiskSample>): string {
  const samples = Array.from({ length: 100 }, (_, second): DiskSample => {
    const atMs = second * 1000
    return { atMs, freeBytes: 1000, hasShortage: false, backlogs: [], ...diskAt(atMs) }
  })
  const connector = { history: new History(), routedMs: new Map(), stored: new Map() }
  const work = { queues: [QUEUE], history: new History(), routedMs: new Map(), shared: [] }
  const backlogs = { history, connector, floors: FLOORS, samples }
  return check({ ...new OutcomeBuilder().build(), work, backlogs })
    .map(({ detail }) => detail)
    .join()
}

/** Publishes six large messages for offline subscribers. The first subscriber later receives those in `received`. */
function afterAbsence(received: readonly number[], clientIds = ['backend']): OutcomeBuilder {
  const run = new OutcomeBuilder()
  const connections = clientIds.map(clientId => run.connect(clientId, 'node-0', 0))
  const group = clientIds.length > 1 ? 'g' : undefined
  for (const connection of connections) run.subscribe(connection, 't/1', 10, { group })
  const sensor = run.connect('sensor', 'node-0', 0)
  for (let sequence = 1; sequence <= 6; sequence++) {
    const publish = run.publish(sensor, sequence, sequence * 1000, { isLarge: true })
    if (received.includes(sequence)) run.deliver(connections[0]!, publish, 50_000 + sequence)
  }
  return run
}

function refusedAt(refusedMs: number, topic = 't/1'): OutcomeBuilder {
  const run = new OutcomeBuilder()
  run.publish(run.connect('sensor', 'node-0', 0), 1, refusedMs, {
    topic,
    acknowledgedMs: undefined,
    refusedMs,
  })
  return run
}

/** Returns disks on which the backlog is at its share for the first 20 seconds. */
function withFull(clientId: StoredBacklog['clientId']): (atMs: number) => Partial<DiskSample> {
  return atMs => ({ backlogs: atMs < 20_000 ? [{ clientId, bytes: 9000 }] : [] })
}

describe('The checker of the share of the disk', () => {
  const atFloors = (): Partial<DiskSample> => ({})

  it('accepts that a session at its share misses messages', () => {
    assert.equal(violationsOf(afterAbsence([1, 2, 3]), atFloors), '')
  })

  it('reports a session that misses a message below its floor', () => {
    assert.match(violationsOf(afterAbsence([1, 2]), atFloors), /sensor-3, .* never reached backend/)
  })

  it('reports a session that misses a message above its floor, while the disk has room', () => {
    const violations = violationsOf(afterAbsence([1, 2, 3]), () => ({ freeBytes: 60_000 }))
    assert.match(violations, /sensor-4, .* share was at least 20000 bytes/)
  })

  it('reports a session that drops its oldest messages', () => {
    assert.match(violationsOf(afterAbsence([4, 5, 6]), atFloors), /sensor-1, .* which held 0 bytes/)
  })

  it('reports a group that misses a message while a member has room', () => {
    assert.match(violationsOf(afterAbsence([1, 2, 3], ['a', 'b']), atFloors), /never reached a or b/)
  })

  it('accepts a refusal for a queue or outbox at its share, until it has room', () => {
    for (const clientId of [queueClientId('q'), undefined]) {
      assert.equal(violationsOf(refusedAt(10_000), withFull(clientId)), '')
      assert.match(violationsOf(refusedAt(25_000), withFull(clientId)), /was refused/)
    }
  })

  it('reports a refusal for a session, or for a queue of other topics', () => {
    assert.match(violationsOf(refusedAt(10_000), withFull('backend')), /was refused/)
    assert.match(violationsOf(refusedAt(10_000, 't/2'), withFull(queueClientId('q'))), /was refused/)
  })

  it('reports a disk that fills up', () => {
    assert.match(
      violationsOf(new OutcomeBuilder(), () => ({ freeBytes: 0 })),
      /filled a disk/,
    )
  })
})
