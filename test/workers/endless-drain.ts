/** A worker program whose drain never completes. After the first SIGTERM, it exits only when the stop is forced. */
import { nextParentMessage, untilStopped } from '../../cli/process-handlers.ts'
import type { FromNodeProcess } from '../../src/workers/node-protocol.ts'
import { silentLogger } from '../support/silent-logger.ts'

const stopRequest = untilStopped(silentLogger)
await nextParentMessage()
process.send?.({
  type: 'listening',
  listeners: ['mqtt://127.0.0.1:0'],
  adminUrl: '',
} satisfies FromNodeProcess)
const { forced } = await stopRequest
await forced
process.exit(0)
