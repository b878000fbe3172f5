import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { Acceptance } from '../../../core/ports/routing.ts'
import type { WillRecord } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import { Timeline } from '../../../core/timeline.ts'
import { WillScheduler } from '../../../src/mqtt/session/will-scheduler.ts'
import { willRecord, type Will } from '../../../src/mqtt/session/will.ts'
import { SessionRights } from '../../../src/mqtt/session/session-rights.ts'
import { OwnPublications } from '../../../src/mqtt/own-publications.ts'
import { PublishIngress } from '../../../src/mqtt/publish-ingress.ts'
import { OutputScheduler } from '../../../src/mqtt/connection/output-scheduler.ts'

const token = { epoch: 1, revision: 7 }
const id = { incarnation: 5, number: 9 }

function will(delaySeconds: number, retain = false): Will {
  const publication = {
    topic: 'gone/x',
    payload: Uint8Array.of(1),
    qos: 1 as const,
    retain,
    properties: undefined,
    publisher: 'x',
    id,
  }
  return { publication, messageExpirySeconds: 30, delaySeconds }
}

/** Records the scheduler's effects, in order. */
class RecordedEffects {
  readonly clock = new VirtualClock()
  readonly published: Publication[] = []
  readonly retained: string[] = []
  /** Updates of the will record, as `due <ms>` or `none`. */
  readonly kept: string[] = []
  journal = { appended: 0, committed: 0 }
  acceptance: Acceptance | undefined
  readonly #output = new OutputScheduler(this.clock)
  readonly scheduler: WillScheduler

  constructor() {
    const services = {
      clock: this.clock,
      timeline: new Timeline(this.clock),
      stats: { willsPublished: 0 },
      options: { retainAvailable: true },
      retained: { publish: ({ topic }: Publication) => this.retained.push(topic) },
      router: {
        publish: (publication: Publication, acceptance: Acceptance | undefined) => {
          this.published.push(publication)
          this.acceptance = acceptance
          acceptance?.expect()
        },
      },
      ownership: {
        mayAcknowledge: () => true,
        setWill: (_: string, __: unknown, record: WillRecord | undefined, dueAtMs?: number) => {
          this.kept.push(record === undefined ? 'none' : `due ${dueAtMs}`)
          return Promise.resolve(true)
        },
      },
      journal: this.journal,
      scheduler: this.#output,
      slow: { isDue: false },
      access: { policy: {} },
    }
    const ingress = new PublishIngress(services as never)
    const publications = new OwnPublications({ ...services, ingress } as never)
    this.scheduler = new WillScheduler({ ...services, publications } as never, new Set())
  }

  commit(upTo: number): void {
    this.journal.committed = upTo
    this.#output.onCommitted()
  }
}

describe('WillScheduler', () => {
  const owner = {
    clientId: 'x',
    token,
    expiryIntervalSeconds: 100,
    will: undefined,
    clearWillAfter() {},
    rights: SessionRights.unidentified,
  }

  it('publishes a will with its preassigned message id and clears the will record', () => {
    const around = new RecordedEffects()
    around.scheduler.connectionLost(owner, will(0))
    assert.deepEqual(around.published[0]?.id, id)
    assert.deepEqual(around.kept, ['none'])
  })

  it('records when a delayed will is due, and clears the record after publishing it', async () => {
    const around = new RecordedEffects()
    const startedAtMs = around.clock.wallNow()
    around.scheduler.connectionLost(owner, will(20))
    assert.deepEqual(around.kept, [`due ${startedAtMs + 20_000}`])
    await around.clock.advance(19_999)
    assert.equal(around.published.length, 0)
    await around.clock.advance(1)
    assert.deepEqual(around.published[0]?.id, id)
    assert.equal(around.published[0]?.expiresAtMs, startedAtMs + 50_000)
    assert.deepEqual(around.kept.slice(1), ['none'])
  })

  it('makes a will due at session expiry if the session expires before the will delay ends [MQTT-3.1.2-8]', () => {
    const around = new RecordedEffects()
    around.scheduler.connectionLost(owner, will(20_000))
    assert.deepEqual(around.kept, [`due ${around.clock.wallNow() + 100_000}`])
  })

  it('clears the will record after a clean disconnect', () => {
    const around = new RecordedEffects()
    around.scheduler.discard(owner)
    assert.deepEqual(around.kept, ['none'])
    assert.equal(around.published.length, 0)
  })

  it('leaves the will record alone when a later connection has replaced it', () => {
    const around = new RecordedEffects()
    around.scheduler.connectionLost(owner, will(0), true)
    assert.equal(around.published.length, 1)
    around.scheduler.connectionLost(owner, will(10), true)
    assert.deepEqual(around.kept, [])
  })

  it('does not publish a cancelled will', async () => {
    const around = new RecordedEffects()
    around.scheduler.connectionLost(owner, will(20))
    around.scheduler.cancel('x')
    await around.clock.advance(60_000)
    assert.equal(around.published.length, 0)
  })

  it('publishes and retains a will on behalf of another node, and resolves once it is accepted and on disk', async () => {
    const around = new RecordedEffects()
    let isDone = false
    around.journal.appended = 3
    const done = around.scheduler.publishFor(willRecord(will(20, true))).then(() => (isDone = true))
    assert.deepEqual(around.published[0]?.id, id)
    assert.deepEqual(around.retained, ['gone/x'])
    await around.clock.advance(1)
    around.acceptance?.settle()
    await around.clock.advance(1)
    assert.equal(isDone, false)
    around.commit(3)
    await done
  })
})
