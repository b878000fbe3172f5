import type { Clock } from '../../../core/ports/clock.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'

/** Time a simulated disk takes for a write, ms. */
const WRITE_MS = 1

/** The content of a simulated disk. It outlives the `SimStore`s that open it. Only one may use it at a time. */
export type SimDisk = Map<string, Uint8Array>

/** A store on a fault-free disk under virtual time. Each group commit takes `WRITE_MS`. */
export class SimStore extends MemoryStore {
  constructor({ clock, disk }: { readonly clock: Clock; readonly disk: SimDisk }) {
    super({ clock: { defer: task => void clock.schedule(WRITE_MS, task) }, entries: disk })
  }
}
