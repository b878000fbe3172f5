import assert from 'node:assert/strict'
import { encodePublish, decodePublish, traceContextOf } from '../../routing/wire/forward-codec.ts'
import { frameKind } from '../../routing/wire/forward-frames.ts'
import { PublishTracer } from '../../routing/trace/publish-tracer.ts'
import { decodeTrace, encodeTrace } from '../../routing/wire/trace-codec.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { limits } from '../../core/limits.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import type { FinishedSpan } from '../../core/ports/tracing.ts'
import type { QoS } from '../../core/qos.ts'
import { ForwardingNode, publication } from './support/forwarding-node.ts'

/** An `Acceptance` that calls `afterwards` as soon as every `expect` call has been settled, without waiting for a commit. */
class Answer implements Acceptance {
  outstanding = 0
  afterwards: (() => void) | undefined

  expect(): void {
    this.outstanding++
  }

  settle(): void {
    if (--this.outstanding === 0) this.afterwards?.()
  }

  requireCommitted(): void {
    /* This fake treats every write as committed. */
  }
}

describe('PublishTracer', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let a: ForwardingNode
  let b: ForwardingNode
  let exported: FinishedSpan[]
  let tracers: PublishTracer[]

  const request = { filter: 't', seconds: 10, count: 100 }
  const traceOn = (node: ForwardingNode, seed: number): PublishTracer => {
    const tracer = new PublishTracer({
      nodeId: node.address.nodeId,
      clock,
      random: new SeededRandom(seed),
      transport: node.transport,
      point: node.local.point,
      members: () => node.forwarder.members,
      discards: node.local.discards,
      exporter: { export: span => exported.push(span) },
    })
    node.forwarder.onTrace((from, frame) => tracer.onFrame(from, frame))
    tracers.push(tracer)
    return tracer
  }
  const publish = (qos: QoS): Answer => {
    const answer = new Answer()
    a.router.publish(publication('x', qos), qos === 0 ? undefined : answer)
    return answer
  }
  const read = (tracer: PublishTracer, name: string | undefined): readonly FinishedSpan[] =>
    tracer.read(name ?? '', 0)?.spans ?? assert.fail('there is no such trace')
  const events = (span: FinishedSpan | undefined): string[] => span?.events.map(({ name }) => name) ?? []
  const named = (spans: readonly FinishedSpan[], name: string): FinishedSpan | undefined =>
    spans.find(span => span.name === name)

  beforeEach(async () => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    exported = []
    tracers = []
    a = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 1 })
    b = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 2 })
    a.know(b)
    b.know(a)
    a.interested = ['b']
    await clock.advance(100)
  })

  it('records one trace of a message across both nodes, up to its acknowledgement', async () => {
    const [tracer] = [traceOn(a, 1), traceOn(b, 2)]
    const name = tracer.start(request)
    await clock.advance(50)
    publish(1)
    await clock.advance(50)
    const spans = read(tracer, name)
    const [root, forward, receive] = ['publish', 'forward', 'receive'].map(span => named(spans, span))
    assert.equal(spans.length, 3)
    assert.deepEqual(events(root), ['matched', 'acknowledged'])
    assert.deepEqual(events(forward), ['sent', 'accepted'])
    assert.deepEqual(events(receive), ['matched', 'accepted'])
    assert.deepEqual([root?.nodeId, forward?.nodeId, receive?.nodeId], ['a', 'a', 'b'])
    assert.deepEqual([forward?.parentSpanId, receive?.parentSpanId], [root?.spanId, forward?.spanId])
    assert.equal(new Set(spans.map(({ traceId }) => traceId)).size, 1)
    assert.deepEqual(root?.events[0]?.attributes, { clients: 1 })
    assert.ok(spans.every(({ isComplete }) => isComplete))
    assert.ok((forward?.endMs ?? 0) >= (receive?.startMs ?? Infinity))
    assert.equal(exported.length, 3)
  })

  it('collects all spans on the node that started the trace, even if the message was published on another', async () => {
    const [, tracer] = [traceOn(a, 1), traceOn(b, 2)]
    const name = tracer?.start(request)
    await clock.advance(50)
    publish(1)
    await clock.advance(50)
    const found = read(tracer, name)
    assert.deepEqual(found.map(span => `${span.nodeId} ${span.name}`).sort(), [
      'a forward',
      'a publish',
      'b receive',
    ])
  })

  it('ends the spans of a QoS 0 message when it is sent and delivered', async () => {
    const [tracer] = [traceOn(a, 1), traceOn(b, 2)]
    const name = tracer.start(request)
    await clock.advance(50)
    publish(0)
    await clock.advance(50)
    const spans = read(tracer, name)
    assert.deepEqual(events(named(spans, 'forward')), ['sent'])
    assert.deepEqual(events(named(spans, 'receive')), ['matched'])
    assert.ok(spans.every(({ isComplete }) => isComplete))
  })

  it('does not affect what subscribers receive', async () => {
    const tracer = traceOn(a, 1) // b has no tracer, but must still deliver traced frames
    tracer.start(request)
    const answers = [publish(1), publish(2), publish(0)]
    await clock.advance(50)
    assert.deepEqual(b.received.sort(), ['x', 'x', 'x'])
    assert.deepEqual(
      answers.map(({ outstanding }) => outstanding),
      [0, 0, 0],
    )
  })

  it('records nothing outside the duration of a trace, and later discards the expired trace', async () => {
    const tracer = traceOn(a, 1)
    assert.equal(a.local.point.tracer, undefined)
    const name = tracer.start({ ...request, seconds: 1 })
    assert.equal(a.local.point.tracer, tracer)
    await clock.advance(1000)
    assert.equal(a.local.point.tracer, undefined)
    assert.equal(a.local.discards.observers.size, 0)
    publish(1)
    assert.equal(read(tracer, name).length, 0)
    assert.equal(tracer.read(name ?? '', 0)?.isOver, false)
    await clock.advance(1000)
    assert.equal(tracer.read(name ?? '', 0)?.isOver, true)
    await clock.advance(60_000)
    assert.equal(tracer.read(name ?? '', 0), undefined)
  })

  it('samples at most the requested count, and only matching topics', async () => {
    const [tracer] = [traceOn(a, 1), traceOn(b, 2)]
    const none = tracer.start({ ...request, filter: 'u/#' })
    const name = tracer.start({ ...request, count: 2 })
    await clock.advance(50)
    for (let i = 0; i < 5; i++) publish(1)
    await clock.advance(50)
    assert.equal(read(tracer, name).filter(span => span.name === 'publish').length, 2)
    assert.equal(read(tracer, none).length, 0)
  })

  it('shows a limited number of recipients per message, but always the traced client', () => {
    const tracer = traceOn(a, 1)
    const [ofTopic, ofClient] = [tracer.start(request), tracer.start({ ...request, clientId: 'last' })]
    const message = publication('x', 0)
    for (let i = 0; i < 2 * limits.traceRecipientsMax; i++) tracer.delivery(`c${i}`, message, 'sent')
    tracer.delivery('last', message, 'sent')
    assert.equal(read(tracer, ofTopic).length, limits.traceRecipientsMax)
    assert.deepEqual(
      read(tracer, ofClient).map(({ attributes }) => attributes['grapevine.recipient']),
      ['last'],
    )
  })

  it('reports spans that are still open when the trace ends', async () => {
    const tracer = traceOn(a, 1)
    b.isHeld = true
    b.isJournaling = true
    const name = tracer.start({ ...request, seconds: 0.5 })
    publish(1)
    await clock.advance(500)
    const spans = read(tracer, name)
    assert.deepEqual(spans.map(span => [span.name, span.isComplete]).sort(), [
      ['forward', false],
      ['publish', false],
    ])
  })

  it('records that a message for a lagging peer went to the outbox', async () => {
    const tracer = traceOn(a, 1)
    b.isHeld = true
    b.isJournaling = true
    const name = tracer.start(request)
    publish(1)
    await clock.advance(2000)
    assert.deepEqual(events(named(read(tracer, name), 'forward')), ['sent', 'stored'])
  })

  for (const [outcome, why] of [
    ['refused', 'has no member'],
    ['withdrawn', 'goes offline'],
  ] as const) {
    it(`ends the span of a shared-subscription forward as ${outcome} if the peer ${why}`, async () => {
      const tracer = traceOn(a, 1)
      a.interested = []
      a.sharedElsewhere = [{ group: 'g', filter: 't', members: new Map([['b', 1]]) }]
      const name = tracer.start(request)
      const answer = publish(1)
      if (outcome === 'withdrawn') a.know()
      await clock.advance(50)
      assert.deepEqual(events(named(read(tracer, name), 'forward')), ['sent', outcome])
      assert.equal(answer.outstanding, 0)
    })
  }

  it('stops a trace on all nodes, but only at the request of the node that started it', async () => {
    const [tracer, other] = [traceOn(a, 1), traceOn(b, 2)] as [PublishTracer, PublishTracer]
    const name = tracer.start(request) ?? ''
    await clock.advance(50)
    assert.notEqual(b.local.point.tracer, undefined)
    assert.equal(other.stop(name), false)
    assert.equal(other.read(name, 0), undefined)
    assert.equal(tracer.stop(name), true)
    await clock.advance(50)
    assert.equal(a.local.point.tracer, undefined)
    assert.equal(b.local.point.tracer, undefined)
  })

  it('refuses to start more than limits.tracesMax concurrent traces', () => {
    const tracer = traceOn(a, 1)
    for (let i = 0; i < limits.tracesMax; i++) assert.notEqual(tracer.start(request), undefined)
    assert.equal(tracer.start(request), undefined)
  })

  it('ignores spans of an unknown trace, and rejects malformed frames', async () => {
    const tracer = traceOn(a, 1)
    const name = tracer.start(request) ?? ''
    publish(1)
    await clock.advance(50)
    const count = read(tracer, name).length
    const [{ nodeId: _, ...span }] = read(tracer, name) as [FinishedSpan]
    const frameOf = (message: unknown): Uint8Array =>
      Buffer.concat([Uint8Array.of(frameKind.trace), Buffer.from(JSON.stringify(message))])
    assert.equal(tracer.onFrame('b', frameOf({ type: 'span', name: '0123456789abcdef', span })), true)
    assert.equal(read(tracer, name).length, count)
    assert.equal(tracer.onFrame('b', frameOf({ type: 'span', name, span })), true)
    assert.equal(read(tracer, name).at(-1)?.nodeId, 'b') // attributed to the sender, whatever the span says
    for (const bad of [
      { type: 'span', name, span: { ...span, traceId: 'x' } },
      { type: 'span', name, span: { ...span, events: [{ name: 1 }] } },
      { type: 'span', name, span: { ...span, attributes: { a: {} } } },
      { type: 'start', name: '0123456789abcdef', filter: 'a/#/b', seconds: 1, count: 1 },
      { type: 'start', name: '0123456789abcdef', filter: 'a', seconds: 1e9, count: 1 },
      { type: 'start', name: '0123456789abcdef', filter: 'a', seconds: 1, count: 0 },
      { type: 'stop', name: 'no name' },
      { type: 'other', name },
      [],
    ]) {
      assert.equal(tracer.onFrame('b', frameOf(bad)), false, JSON.stringify(bad))
    }
    assert.equal(tracer.onFrame('b', Uint8Array.of(frameKind.trace, 0xff)), false)
  })
})

describe('a traced PUBLISH frame', () => {
  const context = { traceId: '0af7651916cd43dd8448eb211c80319c', spanId: 'b7ad6b7169203331' }

  it('carries the trace context in addition to the normal fields', () => {
    const message = { ...publication('payload', 0), id: { incarnation: 3, number: 9 } }
    const target = { group: 'g', filter: 't/#' }
    const traced = encodePublish(message, target, context)
    assert.deepEqual(traceContextOf(traced), context)
    assert.deepEqual(decodePublish(traced, 0), decodePublish(encodePublish(message, target), 0))
    assert.equal(traceContextOf(encodePublish(message, target)), undefined)
  })

  it('is rejected when truncated before its payload', () => {
    const frame = encodePublish(publication('', 0), undefined, context)
    for (let length = 0; length < frame.length; length++) {
      assert.equal(decodePublish(frame.subarray(0, length), 0), undefined)
    }
  })
})

describe('a TRACE frame', () => {
  it('round-trips a request to start a trace', () => {
    const start = {
      type: 'start',
      name: '0123456789abcdef',
      filter: 'a/#',
      clientId: 'c',
      seconds: 0.5,
      count: 3,
    } as const
    assert.deepEqual(decodeTrace(encodeTrace(start) ?? new Uint8Array(0)), start)
  })

  it('is not encoded if it would exceed limits.traceFrameBytesMax', () => {
    const filter = 'x'.repeat(limits.traceFrameBytesMax)
    const start = { type: 'start', name: '0123456789abcdef', filter, seconds: 1, count: 3 } as const
    assert.equal(encodeTrace(start), undefined)
  })
})
