import { addressOf } from '../../core/address-of.ts'
import { containsPublish } from '../../core/contains-publish.ts'
import { type ListenerOptions, isHandedOver } from '../listeners/listener.ts'
import { parseProxyHeader } from '../listeners/proxy-header.ts'
import { issuerOf } from '../listeners/ticket-keys.ts'
import { TrustedProxies } from '../listeners/trusted-proxies.ts'
import { findSessionTicket } from './client-hello.ts'
import { findClientId } from './client-id.ts'

/** Only this much of the end of X-Forwarded-For is parsed, which bounds the work in the primary process. */
const FORWARDED_FOR_LENGTH_MAX = 512

/** The properties of a connection that select its worker. They are unauthenticated, and a wrong choice only costs a session migration. */
export interface Affinity {
  readonly clientId?: string | undefined
  /** The client's IP address; set where the protocol hides the client id. */
  readonly address?: string
  /** Index of the worker that issued the client's TLS session ticket. */
  readonly ticketIssuer?: number | undefined
  /** True if a PUBLISH follows the CONNECT. Such a client may have closed already, and will not retry. */
  readonly hasPublished?: true
}

/** Takes the first bytes of a connection, and a function that returns its `address:port`. Returns undefined if more bytes are needed. */
export type AffinityReader = (bytes: Buffer, remote: () => string) => Affinity | undefined

export function affinityReader(options: ListenerOptions): AffinityReader {
  const { proxies = [] } = options
  const read = protocolReader(options)
  if (proxies.length === 0) return read
  // The worker checks whether the peer must or may send a PROXY header.
  return (bytes, remote) => {
    const header = parseProxyHeader(bytes)
    if (header === undefined) return undefined
    if (typeof header === 'string') return read(bytes, remote)
    return read(bytes.subarray(header.byteCount), () => header.client ?? remote())
  }
}

function protocolReader(options: ListenerOptions): AffinityReader {
  if (options.protocol === 'mqtt') return readConnect
  // `connectionsMax` applies to each worker, so one address must not fill a worker while the others have capacity.
  if (!isHandedOver(options)) return () => ({})
  return options.protocol === 'ws' ? upgradeReader(options.trustedProxies ?? []) : readClientHello
}

function readConnect(bytes: Buffer): Affinity | undefined {
  const clientId = findClientId(bytes)
  if (clientId === undefined) return undefined
  return { clientId: clientId || undefined, ...(containsPublish(bytes, 0) && { hasPublished: true }) }
}

function readClientHello(bytes: Buffer, remote: () => string): Affinity | undefined {
  const ticket = findSessionTicket(bytes)
  if (ticket === undefined) return undefined
  return { address: addressOf(remote()), ticketIssuer: ticket === null ? undefined : issuerOf(ticket) }
}

function upgradeReader(trustedProxies: readonly string[]): AffinityReader {
  const proxies = new TrustedProxies(trustedProxies)
  return (bytes, remote) => {
    const address = addressOf(remote())
    if (!proxies.has(address)) return { address }
    const end = bytes.indexOf('\r\n\r\n')
    if (end === -1) return undefined
    const hops = bytes.toString('latin1', 0, end).match(/(?<=^x-forwarded-for:).*/gim) ?? []
    return {
      address: addressOf(proxies.forwardedClient(remote(), hops.join(',').slice(-FORWARDED_FOR_LENGTH_MAX))),
    }
  }
}
