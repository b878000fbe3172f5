/** Clients that run in the broker's own process, such as those behind `node.publish()` and `node.subscribe()`. */
import type { ClientId } from './ids.ts'

/** Prefix of the client ids of in-process clients. Network clients cannot use it. */
export const IN_PROCESS_ID_PREFIX = '$in-process/'

/** The `ByteStream.remote` of in-process clients. */
export const IN_PROCESS_REMOTE = 'in-process:0'

export function isInProcessId(clientId: ClientId): boolean {
  return clientId.startsWith(IN_PROCESS_ID_PREFIX)
}
