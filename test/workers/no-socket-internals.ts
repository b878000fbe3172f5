/** Preloaded with `--import`: makes the process behave as if the probe of the socket internals had failed. */
import { socketInternals } from '../../src/system/socket-internals.ts'

socketInternals.areAvailable = false
