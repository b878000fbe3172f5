/** Connectors whose destination is another MQTT broker: bridges, and links to other Grapevine clusters. */
import type { Progress } from '../stall-timer.ts'
import type { ByteStream } from './byte-stream.ts'
import type { DriverContext } from './connectors.ts'
import type { ConnectorDefinition } from './queues.ts'

export interface RemoteDefinition extends ConnectorDefinition {
  /** Addresses of the remote broker, as `mqtt://` or `mqtts://` URLs. */
  readonly urls: readonly string[]
  readonly username?: string | undefined
  readonly passwordFile?: string | undefined
  readonly tls?: RemoteTls | undefined
  /** In seconds. */
  readonly keepAlive: number
  readonly inflightMax: number
}

interface RemoteTls {
  readonly caFile?: string | undefined
  readonly certFile?: string | undefined
  readonly keyFile?: string | undefined
  readonly serverName?: string | undefined
  readonly alpn?: string | undefined
}

export interface RemoteStream extends ByteStream {
  /** Changes while bytes arrive, or a backlog of written bytes reaches the peer. Absent if writes arrive without delay. */
  readonly progress?: Progress
}

export interface BridgeDefinition extends RemoteDefinition {
  readonly protocolVersion: '3.1.1' | '5'
  readonly clientId?: string | undefined
  readonly topics: readonly BridgeTopic[]
  readonly bridgeFlag: boolean
  readonly forwardRetain: boolean
  /** In seconds. */
  readonly sessionExpiryInterval: number
  readonly packetBytesMax?: number | undefined
  /** False skips the messages that arrived through another bridge. */
  readonly relay?: boolean | undefined
  /** Which outbound messages outlast a lost connection; `all` if absent. */
  readonly queueWhileOffline?: 'all' | 'qos1' | 'none' | undefined
  readonly preferFirstUrl?: boolean | undefined
  readonly notifications?: BridgeNotifications | undefined
}

interface BridgeNotifications {
  readonly topic?: string | undefined
  readonly localOnly?: boolean | undefined
}

export function isBridge(definition: ConnectorDefinition | undefined): definition is BridgeDefinition {
  return definition?.type === 'mqtt'
}

/** Returns the topic on which a bridge with this client id reports its state by default. */
export function bridgeStateTopic(clientId: string): string {
  return `$SYS/broker/connection/${clientId}/state`
}

/** Maps between `localPrefix + filter` in this cluster and `remotePrefix + filter` on the remote broker. */
export interface BridgeTopic {
  readonly filter: string
  readonly direction: 'out' | 'in' | 'both'
  readonly qos: number
  readonly localPrefix: string
  readonly remotePrefix: string
}

/** A link to another Grapevine cluster. `name` is the name of that cluster. */
export interface LinkDefinition extends RemoteDefinition {
  readonly acceptUser?: string | undefined
  readonly interest: boolean
}

export const LINK_TO_ITSELF =
  'a link is named after the remote cluster, which must have another node.cluster than this one'

export function isLink(definition: ConnectorDefinition | undefined): definition is LinkDefinition {
  return definition?.type === 'link'
}

/** True if the connector needs a complete retained index on the member that runs it. */
export function readsRetained(definition: ConnectorDefinition | undefined): boolean {
  return isBridge(definition) || isLink(definition)
}

/** Resolves when the connection is open and, for `mqtts://`, the server's certificate is verified. */
export type Dial = (
  url: string,
  definition: RemoteDefinition,
  context: DriverContext,
) => Promise<RemoteStream>
