import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { ClientId, NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { DrainOptions } from '../../../src/schemas/admin/node-control.ts'
import { Drain } from '../../../src/node/drain/drain.ts'
import { ReconnectTracker } from '../../../src/node/drain/reconnect-tracker.ts'
import { silentLogger } from '../../support/silent-logger.ts'

interface TestSession {
  readonly clientId: ClientId
  isConnected: boolean
  /** The session ends with its connection. */
  readonly isClean: boolean
  readonly departure?: { readonly isHandedOver?: true }
}

/** A fake node with sessions in a Map, whose peers accept every offer by default. */
class DrainHarness {
  readonly clock = new VirtualClock()
  readonly sessions = new Map<ClientId, TestSession>()
  readonly offers: { clientId: ClientId; nodeId: NodeId; atMs: number }[] = []
  readonly dismissedAtMs: number[] = []
  readonly states: string[] = []
  targets: NodeId[] = ['node-1', 'node-2']
  standsInFor: NodeId[] = []
  absent: NodeId[] = []
  isServing = true
  refusesConnects = false
  leads = true
  messagesForMembers = 0
  expectsSessions = false
  /** Whether the other members confirm that they no longer route to this node. */
  isUnneeded = true
  askedOthers = 0
  /** How a member answers an offer. */
  answer: (clientId: ClientId, nodeId: NodeId) => boolean | Promise<boolean> = () => true
  offersInFlight = 0
  offersInFlightMax = 0
  readonly drain: Drain

  constructor() {
    const { sessions } = this
    // eslint-disable-next-line @typescript-eslint/no-this-alias
    const harness = this
    this.drain = new Drain({
      data: { setDraining: () => undefined, failovers: [], describe: () => undefined },
      clock: this.clock,
      logger: silentLogger,
      reconnects: new ReconnectTracker({
        clock: this.clock,
        workerCount: 1,
        clients: { stateOf: clientId => (sessions.has(clientId) ? 'offline' : 'gone') },
        probes: { ownedElsewhere: () => Promise.resolve([]), arePeersSlow: () => false },
      }),
      drainTarget: (_clientId, preferred) => preferred,
      clients: {
        get connectionCount() {
          return [...sessions.values()].filter(({ isConnected }) => isConnected).length
        },
        get sessionCount() {
          return sessions.size
        },
        get expectsSessions() {
          return harness.expectsSessions
        },
        hasDepartures: false,
        departingMessageCount: 0,
        backlogMovedAtMs: -Infinity,
        held: () => sessions.values(),
        holds: clientId => sessions.has(clientId),
        setDraining: isDraining => (this.refusesConnects = isDraining),
        dismiss: count => this.#dismiss(count),
      },
      confirmNoTraffic: heard => {
        this.askedOthers++
        this.clock.defer(() => heard(this.isUnneeded))
      },
      backlog: () => ({ messagesForMembers: this.messagesForMembers, messagesForGone: 7 }),
      member: {
        isServing: () => this.isServing,
        targets: () => this.targets,
        absent: () => this.absent,
        promotedNodes: () => this.standsInFor,
        setState: state => this.states.push(state),
        resign: () => (this.leads = false),
        resumeCampaign: () => (this.leads = true),
      },
      ownership: {
        async offer(clientId, nodeId) {
          harness.offers.push({ clientId, nodeId, atMs: harness.clock.now() })
          harness.offersInFlight++
          harness.offersInFlightMax = Math.max(harness.offersInFlightMax, harness.offersInFlight)
          const isTaken = await harness.answer(clientId, nodeId)
          harness.offersInFlight--
          if (isTaken) sessions.delete(clientId)
          return isTaken
        },
      },
    })
  }

  add(count: number, kind: Partial<TestSession> = {}, prefix = 'client'): void {
    for (let i = 0; i < count; i++) {
      const clientId = `${prefix}-${i}`
      this.sessions.set(clientId, { clientId, isConnected: false, isClean: false, ...kind })
    }
  }

  start(options: Partial<DrainOptions> = {}) {
    return this.drain.start({ ratePerSecond: 100, isForced: false, ...options })
  }

  get state(): string {
    return this.drain.status().state
  }

  #dismiss(count: number): readonly ClientId[] {
    const connected = [...this.sessions.values()].filter(({ isConnected }) => isConnected).slice(0, count)
    for (const session of connected) {
      session.isConnected = false
      this.dismissedAtMs.push(this.clock.now())
      if (session.isClean) this.sessions.delete(session.clientId)
    }
    return connected.map(({ clientId }) => clientId)
  }
}

describe('Drain (an offer asks another member to take an offline session)', () => {
  it('immediately refuses new clients, announces the drain and resigns leadership', () => {
    const node = new DrainHarness()
    node.add(1)
    assert.equal(node.start().isStarted, true)
    assert.equal(node.refusesConnects, true)
    assert.deepEqual(node.states, ['draining'])
    assert.equal(node.leads, false)
    assert.equal(node.state, 'draining')
  })

  it('completes on an empty node once the members confirm that nothing is in flight to it', async () => {
    const node = new DrainHarness()
    node.isUnneeded = false
    node.start()
    await node.clock.advance(1000)
    assert.equal(node.state, 'draining')
    assert.match(node.drain.status().waitingFor ?? '', /no messages are in flight/)
    node.isUnneeded = true
    await node.clock.advance(200)
    assert.equal(node.state, 'drained')
    const { askedOthers } = node
    await node.clock.advance(1000)
    assert.equal(node.askedOthers, askedOthers, 'once it is drained, nobody is asked again')
  })

  it('disconnects clients at the configured rate, never faster', async () => {
    const node = new DrainHarness()
    node.add(100, { isConnected: true, isClean: true })
    node.start({ ratePerSecond: 20 })
    await node.clock.advance(1000)
    assert.equal(node.dismissedAtMs.length, 20)
    await node.clock.advance(4000)
    assert.equal(node.dismissedAtMs.length, 100)
    for (const atMs of node.dismissedAtMs) {
      const within = node.dismissedAtMs.filter(other => other >= atMs && other < atMs + 1000)
      assert.ok(within.length <= 20, `${within.length} within a second`)
    }
    assert.equal(node.state, 'drained')
    assert.equal(node.drain.status().clientsAsked, 100)
    assert.deepEqual(node.offers, [])
  })

  it('keeps to a rate of three clients per second, which is less than one per timer tick', async () => {
    const node = new DrainHarness()
    node.add(10, { isConnected: true, isClean: true })
    node.start({ ratePerSecond: 3 })
    await node.clock.advance(2000)
    assert.equal(node.dismissedAtMs.length, 6)
  })

  it('spreads offline sessions evenly over the other members', async () => {
    const node = new DrainHarness()
    node.add(300)
    node.start()
    await node.clock.advance(1000)
    assert.equal(node.state, 'drained')
    assert.equal(node.drain.status().sessionsMoved, 300)
    assert.equal(node.offers.filter(({ nodeId }) => nodeId === 'node-1').length, 150)
    assert.equal(new Set(node.offers.map(({ clientId }) => clientId)).size, 300)
  })

  it('does not offer a session that is already migrating, because the offer could disconnect its client', async () => {
    const harness = new DrainHarness()
    harness.add(1, { departure: {} }, 'leaving')
    harness.add(1)
    harness.drain.start({ ratePerSecond: 10, isForced: false })
    await harness.clock.advance(20_000)
    assert.deepEqual(
      harness.offers.map(({ clientId }) => clientId),
      ['client-0'],
    )
    assert.equal(harness.drain.status().state, 'draining')
    harness.sessions.clear()
    await harness.clock.advance(1000)
    assert.equal(harness.drain.status().state, 'drained')
  })

  it('gives a disconnected client time to reconnect elsewhere before offering its session', async () => {
    const node = new DrainHarness()
    node.add(2, { isConnected: true })
    node.start()
    await node.clock.advance(1000)
    assert.equal(node.drain.status().clientsAsked, 2)
    assert.deepEqual(node.offers, [])
    node.sessions.delete('client-0') // the client reconnected elsewhere and took its session
    await node.clock.advance(5000)
    assert.deepEqual(
      node.offers.map(({ clientId }) => clientId),
      ['client-1'],
    )
    assert.equal(node.state, 'drained')
  })

  it('limits the number of outstanding offers', async () => {
    const node = new DrainHarness()
    node.add(10_000)
    node.answer = () => new Promise(resolve => node.clock.schedule(50, () => resolve(true)))
    node.start()
    await node.clock.advance(10_000)
    assert.equal(node.state, 'drained')
    assert.equal(node.offersInFlightMax, limits.drainOffersInFlightMax)
  })

  it('offers sessions to one member at a time in large batches, and still spreads them evenly', async () => {
    const node = new DrainHarness()
    node.add(10_000)
    node.start()
    await node.clock.advance(10_000)
    const targets = node.offers.map(({ nodeId }) => nodeId)
    assert.deepEqual(new Set(targets.slice(0, limits.drainOffersInFlightMax)), new Set(['node-1']))
    assert.ok(Math.abs(targets.filter(nodeId => nodeId === 'node-1').length - 5000) <= 10)
  })

  it('with offlineSessions "yield", makes few concurrent offers while clients request their sessions, and more afterwards', async () => {
    const node = new DrainHarness()
    node.add(20_000)
    node.answer = () => new Promise(resolve => node.clock.schedule(50, () => resolve(true)))
    node.start({ offlineSessions: 'yield' })
    const requests = node.clock.repeat(20, () => node.drain.noteRequest('a returning client'))
    await node.clock.advance(3000)
    assert.ok(node.offers.length > 0 && node.offersInFlightMax <= 8, `${node.offersInFlightMax} at once`)
    requests.cancel()
    await node.clock.advance(4000)
    assert.equal(node.offersInFlightMax, limits.drainOffersInFlightMax)
  })

  it('keeps outstanding offers below half of their limit when the members take only 20 sessions per second', async () => {
    const node = new DrainHarness()
    node.add(20_000)
    const waiting: ((isTaken: boolean) => void)[] = []
    node.answer = () => new Promise(resolve => waiting.push(resolve))
    node.clock.repeat(50, () => waiting.shift()?.(true))
    node.start()
    await node.clock.advance(20_000)
    node.offersInFlightMax = 0
    await node.clock.advance(20_000)
    assert.ok(node.offers.length > 700, `${node.offers.length} offers`)
    assert.ok(node.offersInFlightMax < limits.drainOffersInFlightMax / 2, `${node.offersInFlightMax} at once`)
  })

  it('offers a refused session to another member with backoff, and reports it', async () => {
    const node = new DrainHarness()
    node.add(1)
    node.answer = () => false
    node.start()
    await node.clock.advance(20_000)
    const times = node.offers.map(({ atMs }) => atMs)
    const gaps = times.slice(1).map((atMs, index) => atMs - (times[index] ?? 0))
    assert.ok(gaps.length >= 3)
    gaps.forEach((gap, index) => assert.ok(index === 0 || gap > (gaps[index - 1] ?? 0), gaps.join()))
    assert.deepEqual(new Set(node.offers.map(({ nodeId }) => nodeId)), new Set(['node-1', 'node-2']))
    const status = node.drain.status()
    assert.equal(status.state, 'draining')
    assert.equal(status.offersRefused, node.offers.length)
    assert.match(status.waitingFor ?? '', /accept 1 session that/)
    node.answer = () => true
    await node.clock.advance(30_000)
    assert.equal(node.state, 'drained')
    assert.equal(node.drain.status().waitingFor, undefined)
  })

  it('does not complete while an offer is outstanding', async () => {
    const node = new DrainHarness()
    node.add(1)
    let take: (isTaken: boolean) => void = () => {}
    node.answer = () => {
      node.sessions.clear() // removed here, but not yet confirmed by the new owner
      return new Promise(resolve => (take = resolve))
    }
    node.start()
    await node.clock.advance(1000)
    assert.equal(node.state, 'draining')
    take(true)
    await node.clock.advance(100)
    assert.equal(node.state, 'drained')
  })

  it('does not complete while the node runs a promoted replica', async () => {
    const harness = new DrainHarness()
    const { drain, clock } = harness
    harness.standsInFor = ['node-7']
    drain.start({ ratePerSecond: 100, isForced: false })
    await clock.advance(10_000)
    assert.equal(drain.status().state, 'draining')
    assert.match(drain.status().waitingFor ?? '', /failover of node-7/)
    harness.standsInFor = []
    await clock.advance(1000)
    assert.equal(drain.status().state, 'drained')
  })

  it('does not complete while a pending CONNECT may still bring a session', async () => {
    const node = new DrainHarness()
    node.expectsSessions = true
    node.start()
    assert.equal(node.state, 'draining')
    assert.match(node.drain.status().waitingFor ?? '', /may still arrive/)
    node.expectsSessions = false
    await node.clock.advance(200)
    assert.equal(node.state, 'drained')
  })

  it('does not complete until members have accepted all forwards, and reports messages spooled for offline nodes', async () => {
    const node = new DrainHarness()
    node.messagesForMembers = 3
    node.start()
    await node.clock.advance(1000)
    assert.equal(node.state, 'draining')
    assert.match(node.drain.status().waitingFor ?? '', /accept 3 messages/)
    node.messagesForMembers = 0
    await node.clock.advance(100)
    assert.equal(node.state, 'drained')
    assert.equal(node.drain.status().messagesForGone, 7)
  })

  it('refuses to start when no other member is ready or the node is not serving', () => {
    const node = new DrainHarness()
    node.targets = []
    assert.deepEqual(node.start(), { isStarted: false, refusal: 'alone' })
    assert.equal(node.refusesConnects, false)
    assert.deepEqual(node.states, [])
    node.isServing = false
    assert.deepEqual(node.start(), { isStarted: false, refusal: 'not-serving' })
  })

  it('when forced with no other member ready, disconnects the clients and keeps their sessions', async () => {
    const node = new DrainHarness()
    node.targets = []
    node.add(5, { isConnected: true })
    node.start({ isForced: true })
    await node.clock.advance(10_000)
    assert.equal(node.dismissedAtMs.length, 5)
    assert.equal(node.sessions.size, 5)
    assert.equal(node.state, 'draining')
    assert.match(node.drain.status().waitingFor ?? '', /another member to become ready/)
  })

  it('pauses while no other member is available, and resumes when one returns', async () => {
    const node = new DrainHarness()
    node.add(100, { isConnected: true })
    node.start({ ratePerSecond: 10 })
    await node.clock.advance(1000)
    node.targets = []
    await node.clock.advance(2000)
    assert.equal(node.dismissedAtMs.length, 10)
    node.targets = ['node-2']
    await node.clock.advance(20_000)
    assert.equal(node.state, 'drained')
  })

  it('notifies waiters when it completes, is cancelled or stalls because no other member is ready', async () => {
    const ends: string[] = []
    const drained = new DrainHarness()
    drained.add(1)
    drained.start()
    drained.drain.whenEnded(() => ends.push('drained'))
    await drained.clock.advance(500)
    assert.deepEqual(ends, ['drained'])

    const alone = new DrainHarness()
    alone.add(1)
    alone.start()
    alone.targets = []
    alone.drain.whenEnded(() => ends.push('alone'))
    await alone.clock.advance(2000)
    assert.deepEqual(ends, ['drained'])
    await alone.clock.advance(3000)
    assert.deepEqual(ends, ['drained', 'alone'])

    const cancelled = new DrainHarness()
    cancelled.add(1)
    cancelled.answer = () => false
    cancelled.start()
    cancelled.drain.whenEnded(() => ends.push('cancelled'))
    cancelled.drain.cancel()
    await cancelled.clock.advance(1)
    assert.deepEqual(ends, ['drained', 'alone', 'cancelled'])
  })

  it('notifies waiters but stays incomplete, with the reason, if it waits only for an offline node that may have messages', async () => {
    const node = new DrainHarness()
    node.absent = ['c']
    node.add(1)
    node.add(2, { departure: { isHandedOver: true } }, 'moved')
    let hasEnded = false
    node.start()
    node.drain.whenEnded(() => (hasEnded = true))
    node.answer = () => false
    await node.clock.advance(10_000)
    assert.equal(hasEnded, false, 'one session is still here')
    node.answer = () => true
    await node.clock.advance(30_000)
    assert.equal(hasEnded, true)
    assert.equal(node.state, 'draining')
    assert.match(
      node.drain.status().waitingFor ?? '',
      /^offline nodes \(c\) .* 2 migrated sessions.*nodes forget/,
    )
  })

  it('accepts clients again and stops disconnecting them when cancelled', async () => {
    const node = new DrainHarness()
    node.add(50, { isConnected: true })
    node.start({ ratePerSecond: 10 })
    await node.clock.advance(1000)
    assert.equal(node.drain.cancel().state, 'idle')
    assert.equal(node.refusesConnects, false)
    assert.equal(node.leads, true)
    assert.deepEqual(node.states, ['draining', 'ready'])
    await node.clock.advance(20_000)
    assert.equal(node.dismissedAtMs.length, 10)
    assert.deepEqual(node.offers, [])
    assert.equal(node.drain.cancel().state, 'idle')
  })

  it('continues at the new rate, without starting over, when started a second time', async () => {
    const node = new DrainHarness()
    node.add(100, { isConnected: true, isClean: true })
    node.start({ ratePerSecond: 10 })
    await node.clock.advance(1000)
    node.start({ ratePerSecond: 50 })
    await node.clock.advance(1000)
    assert.equal(node.dismissedAtMs.length, 60)
    assert.deepEqual(node.states, ['draining'])
    assert.equal(node.drain.status().clientsAsked, 60)
  })

  it('returns to draining when a session arrives late', async () => {
    const node = new DrainHarness()
    node.start()
    node.add(1)
    await node.clock.advance(100)
    assert.equal(node.state, 'drained') // the first session migrated within one tick
    node.answer = () => false
    node.add(1, {}, 'late')
    await node.clock.advance(100)
    assert.equal(node.state, 'draining')
  })
})
