import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import type { InterestStats } from '../../gossip/interest-stats.ts'
import { decodeInterestFrame, type InterestFrame } from '../../gossip/wire/interest-frame-codec.ts'
import { SimSharedMemory } from '../../sim/world/sim-shared-memory.ts'
import { InterestWorld, type InterestNode } from './interest-harness.ts'

export interface SentFrame {
  readonly from: string
  readonly to: string
  readonly frame: InterestFrame | undefined
}

type Counter = {
  [Name in keyof InterestStats]: InterestStats[Name] extends number ? Name : never
}[keyof InterestStats]

/** Machines whose workers share memory. A member's letter names its machine, and worker 1 is the first relay. */
export class SharingWorld extends InterestWorld {
  readonly memory = new SimSharedMemory()
  readonly members = new Map<string, InterestNode>()
  sent: SentFrame[] = []
  /** The members that get nothing until `resume`, as if they were busy. */
  readonly #stalled = new Map<string, (() => void)[]>()
  #incarnation = 0

  constructor() {
    super()
    this.memoryOf = (nodeId, process) => this.memory.of(nodeId.charAt(0), process)
  }

  node(nodeId: string): InterestNode {
    return this.members.get(nodeId)!
  }

  /** Starts the members, and waits until the relays have lent their Bloom filters. */
  async start(...nodeIds: string[]): Promise<void> {
    for (const nodeId of nodeIds) this.add(nodeId)
    await this.advance(2000)
    this.sent = []
  }

  add(from: string): void {
    this.network.machines.set(from, from.charAt(0))
    const node = this.join(from, ++this.#incarnation)
    const send = node.transport.send.bind(node.transport)
    this.members.set(from, node)
    node.gossip.loses = () => this.#stalled.has(from)
    node.transport.send = (to, channel, bytes) => {
      const held = this.#stalled.get(to)
      const copy = bytes.slice()
      this.sent.push({ from, to, frame: decodeInterestFrame(copy) })
      return held === undefined ? send(to, channel, copy) : held.push(() => send(to, channel, copy)) > 0
    }
  }

  async kill(nodeId: string): Promise<void> {
    const node = this.node(nodeId)
    this.members.delete(nodeId)
    this.#stalled.delete(nodeId)
    node.clock.kill()
    await node.die()
    this.leave(node)
  }

  /** Pauses a member, which the others drop meanwhile. It then returns with the same incarnation, as after a lost lease. */
  async lapse(nodeId: string, durationMs: number): Promise<void> {
    const { clock, exchange } = this.node(nodeId)
    const announce = (absentId?: string): void => {
      const present = [...this.members.values()].filter(({ address }) => address.nodeId !== absentId)
      for (const node of present) {
        const peers = present.filter(other => other !== node).map(({ address }) => address)
        node.exchange.setMembers(peers)
        node.transport.setMembers(peers)
      }
    }
    clock.stop()
    announce(nodeId)
    await this.advance(durationMs)
    clock.continue()
    exchange.markStale()
    announce()
  }

  stall(nodeId: string): void {
    this.#stalled.getOrInsert(nodeId, [])
  }

  resume(nodeId: string): void {
    const held = this.#stalled.get(nodeId) ?? []
    this.#stalled.delete(nodeId)
    for (const send of held) send()
  }

  total(counter: Counter): number {
    return this.members.values().reduce((sum, { exchange }) => sum + exchange.stats[counter], 0)
  }

  /** Returns the number of borrowed Bloom filters of each member. */
  loans(): Record<string, number | undefined> {
    return Object.fromEntries(
      this.members.entries().map(([id, { exchange }]) => [id, exchange.sharing?.borrower.loanCount]),
    )
  }

  /** Returns the members that have been sent a delta, directly or in an envelope. */
  deltaReceivers(): string[] {
    const hasDelta = ({ frame }: SentFrame): boolean =>
      frame?.type === 'delta' ||
      (frame?.type === 'envelopes' && frame.envelopes.some(({ channel }) => channel === 'interest'))
    return [...new Set(this.sent.filter(hasDelta).map(({ to }) => to))].sort()
  }

  /** Returns the other members that would not forward a message on the topic to `nodeId`. */
  lacking(nodeId: string, topic: string): string[] {
    return [...this.members.keys()].filter(
      id => id !== nodeId && !this.node(id).index.match(topic).includes(nodeId),
    )
  }

  /** Returns the barrier's outcome, and the members that lack the route at that moment. */
  async subscribe(
    nodeId: string,
    filter: string,
    topic = filter,
  ): Promise<{ isApplied: boolean; lacking: string[] }> {
    const results: { isApplied: boolean; lacking: string[] }[] = []
    // The first lookups make the members cache that nobody matches.
    for (let count = 0; count < 2; count++) this.lacking(nodeId, topic)
    this.node(nodeId).subscribe(filter)
    this.node(nodeId).exchange.whenApplied('settled', limits.settledMs, isApplied => {
      results.push({ isApplied, lacking: this.lacking(nodeId, topic) })
    })
    while (results[0] === undefined) await this.advance(1)
    return results[0]
  }

  /** Asserts every millisecond that all members route the topic to `nodeId`. */
  async keepRouting(nodeId: string, topic: string, durationMs: number): Promise<void> {
    for (let ms = 0; ms < durationMs; ms++) {
      assert.deepEqual(this.lacking(nodeId, topic), [], `after ${ms} ms`)
      await this.advance(1)
    }
  }
}
