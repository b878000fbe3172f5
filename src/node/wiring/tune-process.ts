import { allowHeapTuning } from '../../listeners/nursery.ts'
import { disableNumberCache } from '../../mqtt/wire/control-encoder.ts'
import { CoalescingClock } from '../../system/coalescing-clock.ts'
import { SystemClock } from '../../system/system-clock.ts'

let ownsProcess = false

/** Changes process-wide settings. Call it before starting a broker, and only in a process that runs nothing but Grapevine. */
export function tuneProcess(): void {
  allowHeapTuning()
  disableNumberCache()
  ownsProcess = true
}

/** Returns a broker's clock. An embedded node never blocks its host's event loop to coalesce input. */
export function brokerClock(coalesceInput: boolean): SystemClock {
  return ownsProcess && coalesceInput ? new CoalescingClock() : new SystemClock()
}
