import type { RemoteNodeInterest } from '../core/ports/remote-node-interest.ts'
import type { InterestStats } from './interest-stats.ts'
import type { PeerPatterns } from './peer-patterns.ts'
import type { RepairBegin } from './wire/interest-frame-codec.ts'
import type { Pattern } from './wire/pattern-codec.ts'
import type { Segment } from './wire/segment-codec.ts'

interface RepairTarget {
  readonly node: Pick<RemoteNodeInterest, 'checksums' | 'writeSegment'>
  readonly patterns: PeerPatterns
  readonly stats: InterestStats
}

/**
 * Writes the parts of one repair to the index, as far as they agree with its announcement. Methods return the protocol violation, if any.
 */
export class IncomingRepair {
  readonly announced: RepairBegin
  readonly #target: RepairTarget
  #segmentCount = 0
  #lastSegment = -1

  constructor(announced: RepairBegin, target: RepairTarget) {
    this.announced = announced
    this.#target = target
  }

  get hasAllSegments(): boolean {
    return this.#segmentCount === this.announced.segments
  }

  onSegments(segments: readonly Segment[]): string | undefined {
    const { node, stats } = this.#target
    for (const { index, words } of segments) {
      if (index <= this.#lastSegment || index >= node.checksums.length) return 'a segment out of order'
      if (++this.#segmentCount > this.announced.segments) return 'a repair longer than announced'
      this.#lastSegment = index
      node.writeSegment(index, words)
      stats.segmentsReceived++
    }
    return undefined
  }

  onPatterns(received: readonly Pattern[]): string | undefined {
    const { patterns } = this.#target
    if (!this.announced.hasPatterns) return 'unexpected patterns'
    for (const pattern of received) patterns.set(pattern)
    return patterns.count > this.announced.patternCount ? 'a repair longer than announced' : undefined
  }
}
