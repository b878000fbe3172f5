/**
 * Reports when a node must stop storing new data because its memory or disk is nearly full. Running out of either would stop the node,
 * which might then be unable to restart on the same data. It combines the levels of `MemoryMonitor` and `DiskMonitor`, and logs their
 * changes.
 */
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { Resources, Capacity } from '../../core/ports/capacity.ts'
import type { MemoryHolder } from '../../core/ports/memory.ts'
import { counter, gauge } from '../../core/metric-builders.ts'
import { DiskMonitor } from './disk-monitor.ts'
import { MemoryMonitor } from './memory/memory-monitor.ts'

const INTERVAL_MS = 250

interface Components extends ClockAndLogger {
  readonly resources: Resources
}

export class ResourceMonitor implements Capacity {
  readonly #components: Components
  readonly #memory: MemoryMonitor
  readonly #disk: DiskMonitor
  #timer: Timer | undefined

  /** `freeBytesMin`: disk space to keep free; 0 allows the whole disk to be used. */
  constructor(components: Components, freeBytesMin: number) {
    this.#components = components
    this.#memory = new MemoryMonitor(components, () => this.#logChange())
    this.#disk = new DiskMonitor(components, freeBytesMin, () => this.#logChange())
  }

  /** Starts the periodic checks. Resolves after the first check of memory and disk. */
  async start(): Promise<void> {
    await this.#check()
    this.#timer = this.#components.clock.repeat(INTERVAL_MS, () => void this.#check())
  }

  stop(): void {
    this.#timer?.cancel()
  }

  get isFull(): boolean {
    this.#memory.noteUse()
    return this.#memory.isFull || this.#disk.isFull
  }

  get isCritical(): boolean {
    this.#memory.noteUse() // read for each forward
    return this.#memory.isCritical || this.#disk.isCritical
  }

  get isDepleted(): boolean {
    return this.#memory.isDepleted || this.#disk.isDepleted
  }

  get isDiskDepleted(): boolean {
    return this.#disk.isDepleted
  }

  get isReserveSpent(): boolean {
    return this.#memory.isExhausted || this.#disk.isSpent
  }

  get lacksHeadroom(): boolean {
    return this.#disk.lacksHeadroom || this.#memory.lacksHeadroom
  }

  get usableDiskBytes(): number {
    return this.#disk.usableBytes
  }

  noteStored(): void {
    this.#memory.noteUse()
  }

  watchMemory(holders: Iterable<MemoryHolder>): void {
    this.#memory.shedder.watch(holders)
  }

  get isExhausted(): boolean {
    this.#memory.noteUse()
    return this.#memory.isExhausted
  }

  get isHeapAmple(): boolean {
    return this.#memory.isHeapAmple
  }

  canLoadReplica(): boolean {
    return this.#memory.canLoadReplica()
  }

  get shortage(): string | undefined {
    const shortages = [this.#memory.shortage, this.#disk.shortage].filter(text => text !== undefined)
    return shortages.length === 0 ? undefined : shortages.join('; ')
  }

  get metrics(): readonly Metric[] {
    const full = (what: string, read: () => boolean): Metric =>
      gauge(
        'storage_full',
        '1 while this node stores no new data because its heap, memory or data disk is nearly full; /ready gives the remedy.',
        () => Number(read()),
        { what },
      )
    return [
      full('heap', () => this.#memory.isHeapFull),
      full('memory', () => this.#memory.system.isFull),
      full('disk', () => this.#disk.isFull),
      gauge('storage_free_bytes', 'Free bytes on the data disk.', () => this.#disk.freeBytes ?? 0),
      counter(
        'connections_shed',
        'Connections that were closed in a shortage of memory, because they held the most unsent or incomplete data.',
        () => this.#memory.shedder.shedCount,
      ),
    ]
  }

  #check(): Promise<void> {
    this.#memory.tick()
    return this.#disk.check()
  }

  #logChange(): void {
    const { logger } = this.#components
    const { shortage } = this
    if (shortage === undefined)
      logger.info('memory and disk space are available again: storing new data', {
        event: 'storage.space-recovered',
      })
    else
      logger.warn(
        'not storing new data: retained messages, persistent sessions and messages for offline clients and queues are refused, or wait on other nodes',
        { event: 'storage.full', shortage },
      )
  }
}
