import assert from 'node:assert/strict'
import { check } from '../../sim/checkers/all-checkers.ts'
import type { FinalNodeState, Outcome } from '../../sim/checkers/checker.ts'
import type { ConnectionRecord, PublishRecord } from '../../sim/clients/history.ts'
import type { IncarnationLeases } from '../../sim/world/lease-log.ts'
import type { QoS } from '../../core/qos.ts'
import { OutcomeBuilder } from './support/outcome-builder.ts'

/** Builds a correct run with a publisher on node-0 and a persistent subscriber to `t/+` on node-1. */
function wellBehaved(): {
  run: OutcomeBuilder
  publisher: ConnectionRecord
  subscriber: ConnectionRecord
  first: PublishRecord
} {
  const run = new OutcomeBuilder()
  const publisher = run.connect('pub', 'node-0', 0)
  const subscriber = run.connect('sub', 'node-1', 0)
  run.subscribe(subscriber, 't/+', 10)
  const first = run.publish(publisher, 1, 20)
  run.deliver(subscriber, first, 30)
  return { run, publisher, subscriber, first }
}

function finds(run: OutcomeBuilder, ...checkers: readonly string[]): void {
  const found = new Set(check(run.build()).map(({ checker }) => checker))
  assert.deepEqual([...found].sort(), [...checkers].sort())
}

describe('Invariant checkers of chaos runs', () => {
  it('report nothing for a correct run', () => {
    finds(wellBehaved().run)
  })

  describe('the acknowledged-means-kept checker', () => {
    it('reports an acknowledged message that was never delivered', () => {
      const { run, publisher } = wellBehaved()
      run.publish(publisher, 2, 40)
      finds(run, 'acknowledged-means-kept')
    })

    it('ignores messages that were not acknowledged or were sent before the SUBACK', () => {
      const { run, publisher } = wellBehaved()
      run.publish(publisher, 2, 40, { acknowledgedMs: undefined })
      run.publish(publisher, 3, 5)
      finds(run)
    })

    it('requires delivery to a subscription with barrier "local" only for messages published on its node', () => {
      const { run, publisher } = wellBehaved()
      const here = run.connect('local', 'node-0', 0)
      run.subscribe(here, 't/+', 10, { barrier: 'local' })
      const there = run.connect('remote', 'node-2', 0)
      run.subscribe(there, 't/+', 10, { barrier: 'local' })
      finds(run, 'acknowledged-means-kept')
      run.deliver(here, run.history.publishes[0] as PublishRecord, 30)
      finds(run)
      assert.equal(publisher.nodeId, 'node-0')
    })

    it('leaves a nonzero count of dropped messages to the comes-to-rest checker', () => {
      const { run } = wellBehaved()
      run.outcome = { ...run.outcome, dropped: { droppedQueueFull: 1 } }
      finds(run, 'comes-to-rest')
    })
  })

  it('the no-phantoms checker reports a message that was never published or arrived on another topic', () => {
    const { run, subscriber, first } = wellBehaved()
    run.deliver(subscriber, first, 50, { payload: 'pub-99' })
    finds(run, 'no-phantoms')
    const other = wellBehaved()
    other.run.deliver(other.subscriber, other.run.publish(other.publisher, 2, 40), 50, { topic: 't/2' })
    finds(other.run, 'no-phantoms')
  })

  it('the exactly-once checker reports a QoS 2 message delivered twice, but not a retransmission', () => {
    const { run, subscriber, first } = wellBehaved()
    run.deliver(subscriber, first, 40, { isRetransmission: true })
    finds(run)
    subscriber.closedMs = 45
    const again = run.connect('sub', 'node-2', 50)
    run.deliver(again, first, 60)
    finds(run, 'exactly-once')
  })

  it('the duplicates checker reports a QoS 1 duplicate, unless the publisher resent it or the subscriber’s node restarted', () => {
    const { run, publisher, subscriber } = wellBehaved()
    const once = run.publish(publisher, 2, 40, { qos: 1 })
    run.deliver(subscriber, once, 50)
    const twice = run.publish(publisher, 3, 60, {
      qos: 1,
      sends: [
        { connection: publisher, atMs: 60 },
        { connection: publisher, atMs: 70 },
      ],
    })
    run.deliver(subscriber, twice, 75)
    run.deliver(subscriber, twice, 80)
    finds(run)
    run.deliver(subscriber, once, 90)
    finds(run, 'duplicates')
    run.outcome = { ...run.outcome, starts: [{ nodeId: 'node-1', atMs: 85 }] }
    finds(run)
  })

  it('the duplicates checker allows a duplicate of a message sent to a previous session owner that crashed', () => {
    const { run, publisher, subscriber } = wellBehaved()
    const once = run.publish(publisher, 2, 40, { qos: 1 })
    run.deliver(subscriber, once, 80)
    run.deliver(subscriber, once, 90)
    const change = { clientId: 'sub', epoch: 1, tokenRevision: 1, modRevision: 1 }
    const starts = [{ nodeId: 'node-2', atMs: 60 }]
    const moves = (awayMs: number): typeof run.outcome => ({
      ...run.outcome,
      starts,
      ownerships: [
        { ...change, nodeId: 'node-2', atMs: 5 },
        { ...change, nodeId: 'node-1', tokenRevision: 2, modRevision: 2, atMs: awayMs },
      ],
    })
    run.outcome = moves(70)
    finds(run)
    run.outcome = moves(35) // the session migrated before the message was sent
    finds(run, 'duplicates')
  })

  it('the order checker reports a message that first arrives after a later one, but not a retransmission', () => {
    const { run, publisher, subscriber, first } = wellBehaved()
    const second = run.publish(publisher, 2, 40)
    const third = run.publish(publisher, 3, 45)
    run.deliver(subscriber, third, 50)
    run.deliver(subscriber, first, 55, { isRetransmission: true })
    assert.deepEqual(
      check(run.build()).map(({ checker }) => checker),
      ['acknowledged-means-kept'],
    )
    run.deliver(subscriber, second, 60)
    finds(run, 'order')
  })

  for (const [when, clientId, atMs, payloads, isExempt] of [
    ['it was on its way when the session stopped waiting', 'sub', 48, [], true],
    ['it arrived in a tail that was no longer awaited', 'sub', 35, ['pub-2'], true],
    ['the session had stopped waiting only for other messages', 'sub', 35, ['pub-1'], false],
    ['the session was still waiting', 'sub', 55, ['pub-2'], false],
    ['another session had stopped waiting', 'other', 48, ['pub-2'], false],
  ] as const) {
    it(`the order checker ${isExempt ? 'exempts' : 'reports'} an overtaken message if ${when}`, () => {
      const { run, publisher, subscriber } = wellBehaved()
      const second = run.publish(publisher, 2, 40)
      run.deliver(subscriber, run.publish(publisher, 3, 45), 50)
      run.deliver(subscriber, second, 60)
      run.outcome = { ...run.outcome, lateTails: [{ clientId, atMs, payloads: new Set(payloads) }] }
      if (isExempt) finds(run)
      else finds(run, 'order')
    })
  }

  for (const [when, clientId, crashMs, acknowledgedMs, payload, isExempt] of [
    ['was never acknowledged', 'sub', 42, undefined, 'pub-2', true],
    ['only the new owner had stored', 'sub', 42, undefined, 'pub-3', true],
    ['was acknowledged after the crash', 'sub', 42, 43, 'pub-2', true],
    ['was acknowledged before the crash', 'sub', 42, 41, 'pub-2', false],
    ['was sent after the crash', 'sub', 39, undefined, 'pub-2', false],
    ['was overtaken before the crash', 'sub', 55, undefined, 'pub-2', false],
    ['has nothing to do with the interrupted tail', 'sub', 42, undefined, 'pub-1', false],
    ['was for another session', 'other', 42, undefined, 'pub-2', false],
  ] as const) {
    it(`after a crash of a new owner, the order checker ${isExempt ? 'counts' : 'reports'} a late message that ${when}`, () => {
      const { run, publisher, subscriber } = wellBehaved()
      const second = run.publish(publisher, 2, 40, { acknowledgedMs })
      run.deliver(subscriber, run.publish(publisher, 3, 45), 50)
      run.deliver(subscriber, second, 60)
      const interruptedTails = [{ clientId, atMs: crashMs, payloads: new Set([payload]) }]
      const exemptions: string[] = []
      const found = check({ ...run.build(), interruptedTails }, exemption => exemptions.push(exemption))
      assert.deepEqual(
        [found.map(({ checker }) => checker), exemptions],
        isExempt ? [[], ['crash-after-migration']] : [['order'], []],
      )
    })
  }

  for (const [when, payloads, returnMs, isExempt] of [
    ['an incomplete tail had only the later message', ['pub-3'], 36, true],
    ['an incomplete tail had both messages', ['pub-2', 'pub-3'], 36, false],
    ['an incomplete tail had neither message', ['pub-1'], 36, false],
    ['the incomplete tail is from a later migration', ['pub-3'], 30, false],
    ['all nodes had the routes', undefined, 36, false],
  ] as const) {
    it(`the order checker ${isExempt ? 'exempts' : 'reports'} a swap after a session's return if ${when}`, () => {
      const { run, publisher, subscriber } = wellBehaved()
      const second = run.publish(publisher, 2, 40)
      run.deliver(subscriber, run.publish(publisher, 3, 45), 50)
      run.deliver(subscriber, second, 60)
      run.outcome = {
        ...run.outcome,
        lateTails: [{ clientId: 'sub', atMs: returnMs, payloads: new Set() }],
        incompleteTails: payloads ? [{ clientId: 'sub', atMs: 35, payloads: new Set(payloads) }] : [],
      }
      if (isExempt) finds(run)
      else finds(run, 'order')
    })
  }

  it('the order checker ignores a resent message if the client resubscribed between the two sends', () => {
    const { run, publisher, subscriber } = wellBehaved()
    const second = run.publish(publisher, 2, 40)
    run.deliver(subscriber, run.publish(publisher, 3, 45), 50)
    run.deliver(subscriber, second, 60)
    const [subscription] = run.history.subscriptions
    assert.ok(subscription)
    subscription.unsubscribeSentMs = 42
    run.subscribe(subscriber, 't/+', 43)
    finds(run, 'order')
    second.sends.push({ connection: publisher, atMs: 55 })
    finds(run)
    subscription.unsubscribeSentMs = undefined
    finds(run, 'order')
  })

  it('the order checker ignores a resent message first sent before the subscription had propagated', () => {
    const { run, publisher, subscriber } = wellBehaved()
    const [subscription] = run.history.subscriptions
    assert.ok(subscription)
    const second = run.publish(publisher, 2, 40)
    run.deliver(subscriber, run.publish(publisher, 3, 45), 50)
    run.deliver(subscriber, second, 60)
    run.history.subscriptions[0] = { ...subscription, barrier: 'local' }
    finds(run, 'order')
    second.sends.push({ connection: publisher, atMs: 55 })
    finds(run)
    run.history.subscriptions[0] = { ...subscription, barrier: 'local', subackMs: -3000 }
    finds(run, 'order')
  })

  it('the order checker ignores a message resent after it had expired', () => {
    for (const expirySeconds of [1, 2]) {
      const { run, publisher, subscriber } = wellBehaved()
      const second = run.publish(publisher, 2, 40, { expirySeconds })
      second.sends.push({ connection: publisher, atMs: 1055 })
      run.deliver(subscriber, run.publish(publisher, 3, 45), 50)
      run.deliver(subscriber, second, 1060)
      const found = check(run.build()).some(({ checker }) => checker === 'order')
      assert.equal(found, expirySeconds > 1)
    }
  })

  for (const sessionPresent of [true, false]) {
    it(`the order checker applies when a publisher moves to another node${sessionPresent ? ' with its session' : ', unless it starts a new session'}`, () => {
      const { run, publisher, subscriber } = wellBehaved()
      const second = run.publish(publisher, 2, 40)
      publisher.closedMs = 41
      const third = run.publish(run.connect('pub', 'node-2', 42, { sessionPresent, cleanStart: true }), 3, 45)
      run.deliver(subscriber, third, 50)
      run.deliver(subscriber, second, 60)
      if (sessionPresent) assert.ok(check(run.build()).some(({ checker }) => checker === 'order'))
      else finds(run)
    })
  }

  it('the order checker applies when a publisher starts a new session on its node, unless that node was permanently lost', () => {
    for (const permanentEnds of [[], [{ nodeId: 'node-0', atMs: 42 }]]) {
      const { run, publisher, subscriber } = wellBehaved()
      run.outcome = { ...run.outcome, permanentEnds }
      const second = run.publish(publisher, 2, 40)
      publisher.closedMs = 41
      const third = run.publish(run.connect('pub', 'node-0', 43, { sessionPresent: false }), 3, 45)
      run.deliver(subscriber, third, 50)
      run.deliver(subscriber, second, 60)
      assert.equal(
        check(run.build()).some(({ checker }) => checker === 'order'),
        permanentEnds.length === 0,
      )
    }
  })

  it('the order checker exempts messages from an unreachable node if the session migrated twice meanwhile', () => {
    for (const renewedMs of [4500, 2500]) {
      const { run, publisher, subscriber } = wellBehaved()
      const owners = ['node-1', 'node-2'].map((nodeId, i) => {
        return { clientId: 'sub', nodeId, epoch: 1, tokenRevision: i, modRevision: i, atMs: 1000 + i }
      })
      const renewals = [30, renewedMs, 4600].map(atMs => ({ nodeId: 'node-0', atMs }))
      run.outcome = { ...run.outcome, ownerships: owners, renewals }
      const second = run.publish(publisher, 2, 40)
      run.deliver(subscriber, run.publish(publisher, 3, 45), 50)
      run.deliver(subscriber, second, 5000)
      assert.equal(
        check(run.build()).some(({ checker }) => checker === 'order'),
        renewedMs === 2500,
      )
    }
  })

  describe('the one-owner checker', () => {
    it('reports an acknowledgement written after another node had accepted the client', () => {
      const { run, publisher } = wellBehaved()
      run.connect('pub', 'node-2', 50)
      run.history.acknowledgements.push({ connection: publisher, kind: 'puback', packetId: 1, writtenMs: 50 })
      finds(run, 'last-connect-wins')
      publisher.closedMs = 70
      finds(run)
      run.history.acknowledgements.push({ connection: publisher, kind: 'puback', packetId: 2, writtenMs: 52 })
      finds(run, 'one-owner')
    })

    it('reports a fencing token that did not increase with a change of owner', () => {
      const { run } = wellBehaved()
      const change = { clientId: 'pub', epoch: 1, atMs: 50, modRevision: 9 }
      run.outcome = {
        ...run.outcome,
        ownerships: [
          { ...change, nodeId: 'node-0', tokenRevision: 5 },
          { ...change, nodeId: 'node-1', tokenRevision: 5 },
        ],
      }
      finds(run, 'one-owner')
    })
  })

  it('the last-connect-wins checker reports two open connections with one client id', () => {
    const { run } = wellBehaved()
    run.connect('pub', 'node-2', 50)
    finds(run, 'last-connect-wins')
  })

  describe('the session-present checker', () => {
    const unanswered = { reasonCode: undefined, connackMs: undefined, connackWrittenMs: undefined }

    it('reports a lost session', () => {
      const { run, subscriber } = wellBehaved()
      subscriber.closedMs = 40
      run.connect('sub', 'node-2', 50, { sessionPresent: false })
      finds(run, 'session-present')
    })

    it('allows a missing session that its client ended, or that was within 2 s of its expiry', () => {
      const { run, subscriber } = wellBehaved()
      Object.assign(subscriber, { closedMs: 40, disconnectSentMs: 40, endsSession: true })
      const brief = run.connect('sub', 'node-2', 50, { sessionPresent: false, expirySeconds: 10 })
      brief.closedMs = 60
      run.connect('sub', 'node-2', 9000, { sessionPresent: false })
      finds(run)
      brief.closedMs = 6000
      finds(run, 'session-present')
    })

    it('allows Session Present 0 if a delayed CONNECT from an earlier connection may have ended the session', () => {
      const { run, subscriber } = wellBehaved()
      const early = run.connect('sub', 'node-2', 31, {
        ...unanswered,
        disconnectSentMs: 32,
        endsSession: true,
      })
      subscriber.closedMs = 33
      run.connect('sub', 'node-1', 35).closedMs = 40
      run.connect('sub', 'node-2', 50, { sessionPresent: false })
      finds(run)
      early.endsSession = false
      finds(run, 'session-present')
    })

    it('allows Session Present 0 for a CONNECT that was pending while a later connection ended the session', () => {
      const { run, subscriber } = wellBehaved()
      subscriber.closedMs = 33
      run.connect('sub', 'node-1', 35, { sessionPresent: false, connackMs: 50, connackWrittenMs: 50 })
      const later = run.connect('sub', 'node-2', 40, {
        disconnectSentMs: 45,
        closedMs: 45,
        endsSession: true,
      })
      finds(run)
      later.endsSession = false
      finds(run, 'session-present')
      Object.assign(later, { endsSession: true, ...unanswered })
      finds(run)
    })

    it('ignores an unanswered CONNECT once its node has read it or exited, and a later one was answered', () => {
      const { run } = wellBehaved()
      const early = run.connect('x', 'node-2', 31, { ...unanswered, closedMs: 32, expirySeconds: 1 })
      run.connect('x', 'node-1', 5000, { sessionPresent: false, closedMs: 6000 })
      run.connect('x', 'node-1', 7000, { sessionPresent: false })
      finds(run)
      early.connectReadMs = 33
      finds(run, 'session-present')
      early.connectReadMs = 6500
      finds(run)
      delete early.connectReadMs
      run.outcome = { ...run.outcome, starts: [{ nodeId: 'node-2', atMs: 1000 }] }
      finds(run, 'session-present')
    })

    it('reports a session that has expired, unless a fault or an open socket may have delayed that', () => {
      const { run } = wellBehaved()
      run.connect('x', 'node-1', 10, { closedMs: 20 })
      const brief = run.connect('x', 'node-1', 50, { expirySeconds: 10, abandonedMs: 1000, closedMs: 1000 })
      run.connect('x', 'node-2', 30_000)
      finds(run, 'session-present')
      run.outcome = { ...run.outcome, faultPeriods: [{ fromMs: 15_000, toMs: 25_000 }] }
      finds(run, 'session-present')
      run.outcome = { ...run.outcome, faultPeriods: [{ fromMs: 5000, toMs: 25_000 }] }
      finds(run)
      run.outcome = { ...run.outcome, faultPeriods: [] }
      brief.isLeftOpen = true
      finds(run)
    })

    it('reports a session that its client ended, if the broker read the DISCONNECT without a fault', () => {
      const { run, subscriber } = wellBehaved()
      Object.assign(subscriber, { closedMs: 40, disconnectSentMs: 40, endsSession: true })
      run.connect('sub', 'node-2', 50)
      finds(run)
      subscriber.disconnectReadMs = 41
      finds(run, 'session-present')
      run.outcome = { ...run.outcome, faultPeriods: [{ fromMs: 42, toMs: 45 }] }
      finds(run)
    })

    it('allows Session Present 0 after a fault that closely follows the first CONNACK, unless a SUBACK was sent', () => {
      const { run } = wellBehaved()
      const first = run.connect('x', 'node-1', 100, { sessionPresent: false, closedMs: 200 })
      run.connect('x', 'node-2', 9000, { sessionPresent: false })
      run.outcome = { ...run.outcome, faultPeriods: [{ fromMs: 2000, toMs: 5000 }] }
      finds(run, 'session-present')
      run.outcome = { ...run.outcome, faultPeriods: [{ fromMs: 150, toMs: 5000 }] }
      finds(run)
      run.subscribe(first, 'other', 120)
      finds(run, 'session-present')
    })

    it('reports Session Present for a client whose earlier CONNECT was refused', () => {
      const { run } = wellBehaved()
      run.connect('new', 'node-2', 40, { reasonCode: 0x88, sessionPresent: false, closedMs: 45 })
      run.connect('new', 'node-2', 50, { sessionPresent: true })
      finds(run, 'session-present')
    })

    it('reports Session Present for a client that never had a session', () => {
      const { run } = wellBehaved()
      run.connect('new', 'node-2', 50, { sessionPresent: true })
      finds(run, 'session-present')
    })
  })

  it('the unsuback-stops checker reports delivery of a message published after UNSUBACK, unless the client resubscribed', () => {
    const { run, publisher, subscriber } = wellBehaved()
    const [subscription] = run.history.subscriptions
    if (subscription === undefined) throw new Error('there is one')
    Object.assign(subscription, { unsubscribeSentMs: 40, unsubackMs: 42 })
    const late = run.publish(publisher, 2, 50)
    run.deliver(subscriber, late, 60)
    finds(run, 'unsuback-stops')
    run.history.attempts.push({ clientId: 'sub', filter: 't/+', atMs: 45, refusedMs: undefined })
    finds(run)
    run.history.attempts.splice(-1, 1, { clientId: 'sub', filter: 't/+', atMs: 45, refusedMs: 48 })
    finds(run, 'unsuback-stops')
  })

  describe('the retained-converges checker', () => {
    it('reports nodes with different retained messages', () => {
      const { run } = wellBehaved()
      run.outcome = { ...run.outcome, retained: [new Map([['r/1', 'x-1']]), new Map()] }
      finds(run, 'retained-converges')
    })

    it('reports a retained message that survives a later deletion', () => {
      const { run, publisher } = wellBehaved()
      run.publish(publisher, 2, 40, { topic: 'r/1', retain: true })
      run.publish(publisher, 3, 60, { topic: 'r/1', retain: true, isEmpty: true })
      const kept = new Map([['r/1', 'pub-2']])
      run.outcome = { ...run.outcome, retained: [kept, kept] }
      finds(run, 'retained-converges')
    })

    it('exempts runs with a clock more than 500 ms ahead', () => {
      const { run } = wellBehaved()
      run.outcome = { ...run.outcome, retained: [new Map([['r/1', 'x-1']]), new Map()], clockAheadMs: 501 }
      finds(run)
    })
  })

  describe('the retained-order checker', () => {
    /** A client subscribes at 10 ms and, on a second connection, at 60 ms. It then receives a live message before the older stored one. */
    function storedAfterLive({
      isSubackLost = true,
      sessionPresent = true,
      retain = false,
      liveMs = 30,
    }): OutcomeBuilder {
      const retained = new OutcomeBuilder()
      const publisher = retained.connect('pub', 'node-0', 0)
      const stored = retained.publish(publisher, 1, 3, { retain: true })
      retained.subscribe(retained.connect('sub', 'node-1', 0), 't/+', 10)
      if (isSubackLost) retained.history.subscriptions.pop()
      const second = retained.connect('sub', 'node-1', 50, { sessionPresent })
      retained.subscribe(second, 't/+', 60)
      retained.deliver(second, retained.publish(publisher, 2, liveMs, { retain }), 70)
      retained.deliver(second, stored, 80, { isRetained: true })
      const { run } = wellBehaved()
      run.outcome = {
        ...run.outcome,
        longLived: { history: retained.history, lostMachines: 0, holderCount: 2, values: [] },
      }
      return run
    }

    it('allows the stored message after a queued one if the first SUBACK was lost', () => {
      finds(storedAfterLive({}))
    })

    for (const [condition, change] of [
      ['the first SUBACK arrived', { isSubackLost: false }],
      ['the session was not resumed', { sessionPresent: false }],
      ['the live message replaced the stored one', { retain: true }],
      ['the live message was published after the second SUBSCRIBE', { liveMs: 65 }],
    ] as const)
      it(`reports that order if ${condition}`, () => {
        finds(storedAfterLive(change), 'retained-order')
      })
  })

  describe('the wills checker', () => {
    function withWill(): {
      run: OutcomeBuilder
      lost: ConnectionRecord
      will: PublishRecord
      watcher: ConnectionRecord
    } {
      const run = new OutcomeBuilder()
      const watcher = run.connect('will-watch', 'node-0', 0)
      run.subscribe(watcher, 'w/+', 10)
      const lost = run.connect('mortal', 'node-1', 20, {
        will: { topic: 'w/mortal', payload: 'will:mortal:2', delaySeconds: 3 },
      })
      const will = { publisher: 'x', sequence: 1, topic: 'w/mortal', qos: 2 } as PublishRecord
      return { run, lost, will, watcher }
    }

    it('reports a will that was never published', () => {
      const { run, lost } = withWill()
      Object.assign(lost, { abandonedMs: 1000, closedMs: 1000 })
      finds(run, 'wills')
    })

    it('reports a missing will of a failed node if its client returned to a new session, but not if it resumed', () => {
      const { run, lost } = withWill()
      lost.closedMs = 1000
      const back = run.connect('mortal', 'node-2', 2000)
      finds(run)
      Object.assign(back, { cleanStart: true, sessionPresent: false, closedMs: 2100 })
      run.connect('mortal', 'node-2', 2200)
      finds(run, 'wills')
    })

    it('allows a will before the end of its delay if a Clean Start has ended the session', () => {
      const { run, lost, watcher, will } = withWill()
      Object.assign(lost, { abandonedMs: 1000, closedMs: 1000, lastWrittenMs: 900 })
      run.connect('mortal', 'node-2', 1500, { cleanStart: true, sessionPresent: false })
      run.deliver(watcher, will, 1600, { payload: 'will:mortal:2' })
      finds(run)
    })

    it('allows an early will if the Clean Start of an earlier, unanswered CONNECT took the session over', () => {
      const { run, watcher, will } = withWill()
      const unanswered = { reasonCode: undefined, connackMs: undefined, connackWrittenMs: undefined }
      const early = run.connect('x', 'node-2', 100, { ...unanswered, cleanStart: true })
      const ownWill = { topic: 'w/x', payload: 'will:x:4', delaySeconds: 3 }
      run.connect('x', 'node-1', 200, { will: ownWill, sessionPresent: false, closedMs: 500 })
      run.deliver(watcher, will, 510, { payload: ownWill.payload, topic: ownWill.topic })
      finds(run, 'wills')
      early.connectReadMs = 101
      finds(run)
    })

    it('reports a will published while its client was connected', () => {
      const { run, watcher, will } = withWill()
      run.deliver(watcher, will, 9000, { payload: 'will:mortal:2' })
      finds(run, 'wills')
    })

    it('reports a will published after the broker read the DISCONNECT, but allows one published before', () => {
      const { run, lost, watcher, will } = withWill()
      Object.assign(lost, { disconnectSentMs: 1000, disconnectReadMs: 1010, closedMs: 1000 })
      run.deliver(watcher, will, 5000, { payload: 'will:mortal:2' })
      finds(run, 'wills')
      lost.disconnectReadMs = 5001
      finds(run)
    })

    for (const [gotMs, when] of [
      [5000, 'soon'],
      [200_000, 'late'],
    ] as const) {
      it(`allows a will published ${when} if the coordination store was restored after the DISCONNECT`, () => {
        const { run, lost, watcher, will } = withWill()
        Object.assign(lost, { disconnectSentMs: 1000, disconnectReadMs: 1010, closedMs: 1010 })
        run.deliver(watcher, will, gotMs, { payload: 'will:mortal:2' })
        run.outcome = { ...run.outcome, storeReplacedMs: [900] }
        finds(run, 'wills')
        run.outcome = { ...run.outcome, storeReplacedMs: [3000] }
        finds(run)
      })
    }

    it('allows a will if a fault kept the broker from recording the DISCONNECT, but not after an unrelated fault', () => {
      const { run, lost, watcher, will } = withWill()
      Object.assign(lost, { disconnectSentMs: 9000, disconnectReadMs: 9010, closedMs: 9000 })
      run.deliver(watcher, will, 25_000, { payload: 'will:mortal:2' })
      run.outcome = { ...run.outcome, faultPeriods: [{ fromMs: 8000, toMs: 30_000 }] }
      finds(run)
      run.outcome = { ...run.outcome, faultPeriods: [{ fromMs: 15_000, toMs: 30_000 }] }
      finds(run, 'wills')
    })

    it('allows a will after a chain of overlapping faults that began before the DISCONNECT, but not if the chain is broken', () => {
      const { run, lost, watcher, will } = withWill()
      Object.assign(lost, { disconnectSentMs: 9000, disconnectReadMs: 9010, closedMs: 9000 })
      run.deliver(watcher, will, 130_000, { payload: 'will:mortal:2' })
      const first = { fromMs: 8000, toMs: 30_000 }
      const last = { fromMs: 55_000, toMs: 80_000 }
      run.outcome = { ...run.outcome, faultPeriods: [last, first, { fromMs: 29_000, toMs: 56_000 }] }
      finds(run)
      run.outcome = { ...run.outcome, faultPeriods: [last, first, { fromMs: 31_000, toMs: 56_000 }] }
      finds(run, 'wills')
    })

    it('reports a will published although its client reconnected within the delay, but not one already due', () => {
      const { run, lost, watcher, will } = withWill()
      Object.assign(lost, { abandonedMs: 1000, closedMs: 1000, lastWrittenMs: 900 })
      const back = run.connect('mortal', 'node-2', 3000)
      run.deliver(watcher, will, 4100, { payload: 'will:mortal:2' })
      finds(run, 'wills')
      Object.assign(back, { connectSentMs: 3950, connackWrittenMs: 3960, connackMs: 3970 })
      finds(run)
    })

    it('allows a will without a delay that a takeover triggered', () => {
      const { run, lost, watcher, will } = withWill()
      Object.assign(lost, { closedMs: 1000, lastWrittenMs: 1000, will: { ...lost.will, delaySeconds: 0 } })
      run.connect('mortal', 'node-2', 900)
      run.deliver(watcher, will, 1100, { payload: 'will:mortal:2' })
      finds(run)
    })

    it('reports a will that is 25 minutes late with or without faults, but allows it to be a minute late during a fault', () => {
      const { run, lost, watcher, will } = withWill()
      Object.assign(lost, { abandonedMs: 1000, closedMs: 1000 })
      run.outcome = { ...run.outcome, endMs: 3_600_000 }
      run.deliver(watcher, will, 25 * 60_000, { payload: 'will:mortal:2' })
      finds(run, 'wills')
      run.outcome = { ...run.outcome, faultPeriods: [{ fromMs: 0, toMs: 3_600_000 }] }
      finds(run, 'wills')
      run.history.deliveries.length = 0
      run.deliver(watcher, will, 60_000, { payload: 'will:mortal:2' })
      finds(run)
      run.outcome = { ...run.outcome, faultPeriods: [] }
      finds(run, 'wills')
    })

    it('allows for the keep-alive timeout when a client leaves its socket open', () => {
      const { run, lost, watcher, will } = withWill()
      Object.assign(lost, { abandonedMs: 1000, closedMs: 1000, isLeftOpen: true })
      run.deliver(watcher, will, 50_000, { payload: 'will:mortal:2' })
      finds(run)
      lost.isLeftOpen = false
      finds(run, 'wills')
    })

    it('reports a will published before its delay has elapsed, and leaves a duplicate will to the exactly-once checker', () => {
      const { run, lost, watcher, will } = withWill()
      Object.assign(lost, { abandonedMs: 1000, closedMs: 1000 })
      run.deliver(watcher, will, 2000, { payload: 'will:mortal:2' })
      finds(run, 'wills')
      run.history.deliveries.length = 0
      run.deliver(watcher, will, 5000, { payload: 'will:mortal:2' })
      finds(run)
      run.deliver(watcher, will, 6000, { payload: 'will:mortal:2' })
      finds(run, 'exactly-once')
    })
  })

  it('the shared-groups checker reports a message that no member received', () => {
    const { run, publisher } = wellBehaved()
    const member = run.connect('member', 'node-2', 0)
    run.subscribe(member, 't/+', 100, { group: 'g', qos: 1 })
    const shared = run.publish(publisher, 2, 200)
    run.deliver(run.history.connections[1] as ConnectionRecord, shared, 210)
    finds(run, 'shared-groups')
    run.deliver(member, shared, 210, { qos: 1 })
    finds(run)
  })

  describe('the shared-groups checker', () => {
    /** Builds a run in which both members of a shared subscription received the same message. */
    function twiceInGroup(): { run: OutcomeBuilder; shared: PublishRecord; other: ConnectionRecord } {
      const { run, publisher, subscriber } = wellBehaved()
      const [one, other] = ['one', 'other'].map(clientId => {
        const member = run.connect(clientId, 'node-2', 0)
        run.subscribe(member, 't/+', 100, { group: 'g', qos: 1 })
        return member
      }) as [ConnectionRecord, ConnectionRecord]
      const shared = run.publish(publisher, 2, 2200)
      run.deliver(subscriber, shared, 2210)
      run.deliver(one, shared, 2210, { qos: 1 })
      run.deliver(other, shared, 2220, { qos: 1 })
      return { run, shared, other }
    }

    it('reports a message that two members received in a run without faults', () => {
      finds(twiceInGroup().run, 'shared-groups')
    })

    it('allows a duplicate if the publisher resent the message or a member disconnected while it was in flight', () => {
      const again = twiceInGroup()
      again.shared.sends.push({ connection: again.other, atMs: 2205 })
      finds(again.run)
      const lost = twiceInGroup()
      lost.other.abandonedMs = 2205
      finds(lost.run)
      lost.other.abandonedMs = 2150 // the broker may have noticed the disconnect later
      finds(lost.run)
      lost.other.abandonedMs = 150
      finds(lost.run, 'shared-groups')
    })

    /** Builds a run with one group member offline from 1 s on and the other connected. The broker reads a message at 6 s. */
    function oneAway(qos: QoS): {
      run: OutcomeBuilder
      shared: PublishRecord
      away: ConnectionRecord
      there: ConnectionRecord
    } {
      const { run, publisher, subscriber } = wellBehaved()
      const [away, there] = ['away', 'there'].map(clientId => {
        const member = run.connect(clientId, 'node-2', 0)
        run.subscribe(member, 't/+', 100, { group: 'g', qos: 1 })
        return member
      }) as [ConnectionRecord, ConnectionRecord]
      away.abandonedMs = away.closedMs = 1000
      const sends = [{ connection: publisher, atMs: 5999, readMs: 6000 }]
      const shared = run.publish(publisher, 2, 5999, { qos, sends })
      run.deliver(subscriber, shared, 6010)
      return { run, shared, away, there }
    }

    it('reports a message that waited for an offline member while another was connected', () => {
      const { run, shared, there } = oneAway(1)
      const back = run.connect('away', 'node-2', 9000)
      run.deliver(back, shared, 9010)
      finds(run, 'shared-groups')
      there.abandonedMs = 6500
      finds(run)
    })

    it('reports a lost QoS 0 message when one member is offline and the other is connected', () => {
      const { run, shared, there } = oneAway(0)
      finds(run, 'shared-groups')
      run.deliver(there, shared, 6010)
      finds(run)
    })

    it('allows two members to receive the same message if the run has a fault, even if the fault comes much later', () => {
      const { run } = twiceInGroup()
      run.outcome = { ...run.outcome, faultPeriods: [{ fromMs: 90_000, toMs: 91_000 }] }
      finds(run)
    })
  })

  describe('the expiry checker', () => {
    /** A run with a message that the broker read at 40 ms and that expires 3 s later. */
    function expiring(writtenMs: number): OutcomeBuilder {
      const { run, publisher, subscriber } = wellBehaved()
      const publish = run.publish(publisher, 2, 39, {
        expirySeconds: 3,
        sends: [{ connection: publisher, atMs: 39, readMs: 40 }],
      })
      run.deliver(subscriber, publish, writtenMs + 1, { writtenMs })
      return run
    }

    it('reports a message sent more than one second after it expired', () => {
      finds(expiring(4040))
      finds(expiring(4041), 'expiry')
    })

    it('exempts messages that a fault may have delayed', () => {
      const held = expiring(4041)
      held.outcome = { ...held.outcome, faultPeriods: [{ fromMs: 3000, toMs: 3500 }] }
      finds(held)
      held.outcome = { ...held.outcome, faultPeriods: [{ fromMs: 3041, toMs: 3500 }] }
      finds(held, 'expiry')
    })

    it('allows for a node that misjudged its downtime by up to 500 ms, and exempts runs with a larger error', () => {
      const misjudged = (writtenMs: number, downtimeErrorMs: number): OutcomeBuilder => {
        const run = expiring(writtenMs)
        run.outcome = { ...run.outcome, downtimeErrorMs }
        return run
      }
      finds(misjudged(4540, 500))
      finds(misjudged(4541, 500), 'expiry')
      finds(misjudged(4542, 501))
    })
  })

  describe('the fences-itself checker', () => {
    function incarnation(machine: string, more: Partial<IncarnationLeases> = {}): IncarnationLeases {
      const leases = [{ fromMs: 0, toMs: 3000 }]
      return {
        name: `${machine}/1`,
        machine,
        isPromoted: false,
        startedMs: 0,
        leases,
        witnessLists: [],
        granted: [],
        actedMs: [],
        ...more,
      }
    }

    for (const kind of ['puback', 'pubrel', 'suback', 'unsuback'] as const) {
      it(`reports a ${kind} written after the lease ended`, () => {
        const { run, publisher: connection } = wellBehaved()
        run.outcome = { ...run.outcome, incarnations: [incarnation('node-0')] }
        run.history.acknowledgements.push({ connection, kind, packetId: 1, writtenMs: 2999 })
        finds(run)
        run.history.acknowledgements.push({ connection, kind, packetId: 2, writtenMs: 3000 })
        finds(run, 'fences-itself')
      })
    }

    it('reports a late delivery unless it has QoS 0', () => {
      for (const qos of [0, 1] as const) {
        const { run, publisher, subscriber } = wellBehaved()
        run.outcome = { ...run.outcome, incarnations: [incarnation('node-1')] }
        run.deliver(subscriber, run.publish(publisher, 2, 4000, { qos }), 4010)
        finds(run, ...(qos === 0 ? [] : ['fences-itself']))
      }
    })

    it('accepts peer leases only if every witness granted one to that incarnation', () => {
      const { run, publisher: connection } = wellBehaved()
      const node = incarnation('node-0', {
        witnessLists: [{ atMs: 10, witnesses: ['node-1/1', 'node-2/1'] }],
      })
      const [one, other] = [incarnation('node-1'), incarnation('node-2')]
      run.outcome = { ...run.outcome, incarnations: [node, one, other] }
      run.history.acknowledgements.push({ connection, kind: 'puback', packetId: 1, writtenMs: 4000 })
      one.granted.push({ holder: 'node-0/1', fromMs: 2000, toMs: 5000 })
      other.granted.push({ holder: 'node-0/2', fromMs: 2000, toMs: 5000 })
      finds(run, 'fences-itself')
      other.granted.push({ holder: 'node-0/1', fromMs: 2000, toMs: 5000 })
      finds(run)
    })

    it('judges a promoted replica and its host by their own leases', () => {
      const { run, publisher: connection } = wellBehaved()
      const promoted = incarnation('node-0', {
        name: 'node-2/7',
        isPromoted: true,
        leases: [{ fromMs: 0, toMs: 10_000 }],
        actedMs: [9000],
      })
      run.outcome = { ...run.outcome, incarnations: [incarnation('node-0'), promoted] }
      finds(run)
      promoted.actedMs.push(10_000)
      finds(run, 'fences-itself')
      promoted.actedMs.pop()
      run.history.acknowledgements.push({ connection, kind: 'puback', packetId: 1, writtenMs: 4000 })
      finds(run, 'fences-itself')
    })
  })

  describe('of the final node state', () => {
    function endings(
      first: Partial<FinalNodeState>,
      second: Partial<FinalNodeState> = {},
      more: Partial<Outcome> = {},
    ): OutcomeBuilder {
      const { run } = wellBehaved()
      const well = {
        memberKeys: 1,
        members: ['node-0', 'node-1'],
        sessions: [],
        pendingForwards: 0,
        unmatchedPayloads: 0,
      }
      const nodes = [
        { ...well, nodeId: 'node-0', ...first },
        { ...well, nodeId: 'node-1', ...second },
      ]
      run.outcome = { ...run.outcome, nodes, ...more }
      return run
    }

    it('the registered checker reports a node with no member key, with two, or with an incomplete member list', () => {
      finds(endings({ members: ['node-1', 'node-0'] }))
      finds(endings({ memberKeys: 0 }), 'registered')
      finds(endings({ memberKeys: 2 }), 'registered')
      finds(endings({}, { members: ['node-1'] }), 'registered')
    })

    it('the back-to-baseline checker reports pending forwards and a session on two nodes', () => {
      finds(endings({ sessions: ['pub'] }, { sessions: ['sub'] }))
      finds(endings({ pendingForwards: 1 }), 'back-to-baseline')
      finds(endings({ unmatchedPayloads: 1 }), 'back-to-baseline')
      finds(endings({ sessions: ['sub'] }, { sessions: ['sub'] }), 'back-to-baseline')
      finds(endings({ pendingForwards: 1 }, {}, { unsettled: ['node-1 is not ready'] }), 'comes-to-rest')
    })
  })

  it('the damage-detected checker reports a node that served clients from a corrupted disk', () => {
    const { run } = wellBehaved()
    run.outcome = { ...run.outcome, servedDamaged: [{ nodeId: 'node-1', atMs: 50 }] }
    finds(run, 'damage-detected')
  })

  it('the pause-evicts-nobody checker reports a failover that only a common pause explains', () => {
    const { run } = wellBehaved()
    const pause = { fromMs: 10_000, toMs: 60_000, isCommonPause: true }
    run.outcome = {
      ...run.outcome,
      plannedFaults: [pause],
      permanentEnds: [{ nodeId: 'node-2', atMs: 55_000 }],
    }
    finds(run, 'pause-evicts-nobody')
    for (const fromMs of [9000, 50_000]) {
      const plannedFaults = [pause, { fromMs, toMs: fromMs + 1000, isCommonPause: false }]
      assert.deepEqual(check({ ...run.outcome, history: run.history, plannedFaults }), [])
    }
  })

  it('the flow-control checker reports a Receive Maximum violation that a client recorded', () => {
    const { run, subscriber } = wellBehaved()
    run.history.breaches.push({
      connection: subscriber,
      atMs: 50,
      rule: 'receive-maximum',
      detail: '11 in flight',
    })
    finds(run, 'flow-control')
  })

  it('the comes-to-rest checker reports a node that is not ready at the end, and an uncaught exception', () => {
    const { run } = wellBehaved()
    run.outcome = { ...run.outcome, unsettled: ['node-1 is not ready'] }
    finds(run, 'comes-to-rest')
    run.outcome = { ...run.outcome, unsettled: [], uncaughtErrors: ['node-1 threw'] }
    finds(run, 'comes-to-rest')
  })
})
