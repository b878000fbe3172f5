/** Clients that run in the broker's own process, such as those behind `node.publish()` and `node.subscribe()`. */
import type { ClientId } from './ids.ts'
import type { Random } from './ports/random.ts'

/** Prefix of the client ids of in-process clients. Network clients cannot use it. */
export const IN_PROCESS_ID_PREFIX = '$in-process/'

/** The `ByteStream.remote` of in-process clients. */
export const IN_PROCESS_REMOTE = 'in-process:0'

export function isInProcessId(clientId: ClientId): boolean {
  return clientId.startsWith(IN_PROCESS_ID_PREFIX)
}

/** Returns the id of a network client, and the empty string for an in-process or unknown one. */
export function networkClientId(clientId: ClientId = ''): ClientId {
  return isInProcessId(clientId) ? '' : clientId
}

export function inProcessId(random: Random): ClientId {
  return IN_PROCESS_ID_PREFIX + Buffer.from(random.bytes(12)).toString('hex')
}
