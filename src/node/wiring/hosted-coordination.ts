import { HostedCoordinationStore } from '../../../coordination/embedded/hosted-coordination-store.ts'
import type { CoordinationStore } from '../../../core/ports/coordination-store.ts'
import { SystemClock } from '../../system/system-clock.ts'

/** Connects to the coordination store that a supervising process serves on a Unix socket. */
export function connectHostedCoordination(path: string): Promise<CoordinationStore> {
  return HostedCoordinationStore.connect(path, { clock: new SystemClock() })
}
