import assert from 'node:assert/strict'
import type { PeerChannel } from '../../core/ports/peer-transport.ts'
import { RELAY_RETRY_MS } from '../../gossip/relay/machine-relay.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

describe('Flush rounds through a relay', () => {
  let clock: VirtualClock
  let relay: ForwardingNode
  let a: ForwardingNode
  let b: ForwardingNode

  beforeEach(async () => {
    clock = new VirtualClock()
    const network = new FaultFreeMesh(clock)
    network.machines.set('a', 'relay')
    const node = (nodeId: string, incarnation: number) =>
      new ForwardingNode({ network, clock, nodeId, incarnation, relays: true })
    relay = node('relay', 1)
    a = node('a', 2)
    b = node('b', 3)
    relay.know(a, b)
    a.know(relay, b)
    b.know(relay, a)
    await clock.advance(100)
  })

  /** Holds back the node's frames on the channel. The returned function sends them, and returns their number. */
  function hold({ transport }: ForwardingNode, heldChannel: PeerChannel): () => number {
    const send = transport.send.bind(transport)
    const held: Parameters<typeof send>[] = []
    transport.send = (...args) => (args[1] === heldChannel ? held.push(args) > 0 : send(...args))
    return () => {
      transport.send = send
      for (const args of held) send(...args)
      return held.length
    }
  }

  /** Starts a round. When it ends, `received` is set to the messages that `a` has received. */
  async function flush(ms: number): Promise<{ received?: string[] }> {
    const round: { received?: string[] } = {}
    a.forwarder.whenFlushed(() => (round.received = [...a.received]))
    await clock.advance(ms)
    return round
  }

  it('needs no direct frame if the peers have nothing queued', async () => {
    const releases = [relay, a, b].map(node => hold(node, 'forward'))
    assert.deepEqual(await flush(500), { received: [] })
    assert.deepEqual(
      releases.map(release => release()),
      [0, 0, 0],
    )
  })

  for (const qos of [0, 1] as const) {
    it(`does not overtake a QoS ${qos} forward on a slow direct link`, async () => {
      const release = hold(b, 'forward')
      b.forwarder.forward('a', publication('m', qos), new CountedAcceptance())
      const round = await flush(500)
      release()
      await clock.advance(20)
      assert.deepEqual(round, { received: ['m'] })
    })
  }

  it('asks directly while the relay stalls, and does not confuse a late request with the next round', async () => {
    const release = hold(relay, 'interest')
    assert.deepEqual(await flush(RELAY_RETRY_MS + 10), { received: [] })
    a.isJournaling = a.isHeld = true
    b.forwarder.forward('a', publication('m', 1), new CountedAcceptance())
    hold(a, 'interest')
    const round = await flush(RELAY_RETRY_MS + 10)
    release()
    await clock.advance(100)
    assert.equal(round.received, undefined)
    a.commit()
    await clock.advance(20)
    assert.deepEqual([round, a.forwarder.stats.rejected], [{ received: ['m'] }, 0])
  })

  it('accepts a response that arrives on a new link before the request is repeated', async () => {
    const release = hold(b, 'interest')
    const round = await flush(60)
    hold(b, 'forward')
    a.transport.disconnect('b')
    await clock.advance(100)
    release()
    await clock.advance(50)
    assert.deepEqual([round, a.forwarder.stats.rejected], [{ received: [] }, 0])
  })
})
