import assert from 'node:assert/strict'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

describe('LaggingPeers', () => {
  let clock: VirtualClock
  let a: ForwardingNode
  let b: ForwardingNode

  beforeEach(async () => {
    clock = new VirtualClock()
    const network = new FaultFreeMesh(clock)
    a = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 1 })
    b = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 2 })
    a.interested = ['b']
    a.know(b)
    b.know(a)
    await clock.advance(200)
    b.isJournaling = true
  })

  /** `b` accepts nothing for `ms`, then everything. */
  const stallPeer = async (ms: number): Promise<void> => {
    b.isHeld = true
    a.router.publish(publication('x', 1), new CountedAcceptance())
    await clock.advance(ms)
    b.isHeld = false
    b.commit()
    await clock.advance(200)
  }

  const lines = (): string[] => a.logged.map(({ level, fields }) => `${level} ${String(fields?.['peer'])}`)

  it('logs when a member starts lagging and when it catches up', async () => {
    b.isHeld = true
    a.router.publish(publication('x', 1), new CountedAcceptance())
    await clock.advance(900)
    assert.deepEqual(lines(), [])
    await clock.advance(200)
    assert.deepEqual(lines(), ['warn b'])
    await clock.advance(5000)
    b.isHeld = false
    b.commit()
    await clock.advance(200)
    assert.deepEqual(lines(), ['warn b', 'info b'])
    const lateMs = a.logged[1]?.fields?.['lateMs'] as number
    assert(lateMs > 5000 && lateMs < 5500, `late for ${lateMs} ms`)
  })

  it('warns once a minute about a repeatedly lagging member, and counts every occurrence', async () => {
    for (let i = 0; i < 5; i++) await stallPeer(2000)
    assert.deepEqual(lines(), ['warn b', 'info b'])
    assert.equal(a.forwarder.stats.lateness, 5)
    await clock.advance(60_000)
    await stallPeer(2000)
    assert.deepEqual(lines(), ['warn b', 'info b', 'warn b', 'info b'])
  })

  it('logs nothing for a member that accepts in time', async () => {
    for (let i = 0; i < 10; i++) await stallPeer(500)
    assert.deepEqual(lines(), [])
  })
})
