import { allowHeapTuning } from '../../listeners/nursery.ts'
import { disableNumberCache } from '../../mqtt/wire/control-encoder.ts'

/** Changes process-wide settings. Call it before starting a broker, and only in a process that runs nothing but Grapevine. */
export function tuneProcess(): void {
  allowHeapTuning()
  disableNumberCache()
}
