/**
 * Publishes client presence under `$SYS/brokers/NODE/…` (`mqtt.presenceEvents`). Client events follow EMQX's topics and field names.
 *
 * The events are ordinary QoS 1 messages, so routing, ACLs, persistent sessions and queues apply to them. Invariants: `reset` precedes
 * every other event of an incarnation; a crash report (`disconnected` with the reason `node_down`) precedes that client's next `connected`
 * event on this node.
 */
import { addressOf } from '../../core/address-of.ts'
import type { ClientId } from '../../core/ids.ts'
import type { EndCause } from '../../core/logging/connection-end-log.ts'
import type { SessionRecord, StoredSession } from '../../core/ports/storage/session-journal.ts'
import { queueNameOf } from '../../core/queues/queue-names.ts'
import { fullTopic, localClientId, localName, tenantOfClientId } from '../../core/directory/tenant-names.ts'
import type { ConnectRequest } from './connection/connect-request.ts'
import { percentEncodeControlCharacters } from './control-characters.ts'
import type { MqttServices } from './mqtt-services.ts'
import { brokerMessage, type OwnPublications } from './own-publications.ts'
import { reason } from './reason-codes.ts'
import type { ClientIdentity } from './connection/connection-roles.ts'

/** Crash reports (`disconnected` events after a restart) per event loop turn, so that lease renewal is not delayed. */
const CRASH_REPORTS_PER_TURN = 500

type PresenceServices = Pick<MqttServices, 'access' | 'clock' | 'router'> & {
  readonly publications: Pick<OwnPublications, 'publish'>
  /** Stores the session's current record, if the session is still here. */
  saveSession(clientId: ClientId): void
}

/** Values recorded when the client connects, for use in its `disconnected` event. */
interface ConnectedClient {
  readonly clientId: ClientId
  readonly connectedAtMs: number
  readonly localPort: number | null
}

interface ClientFields {
  readonly clientid: ClientId
  readonly username: string | null
  readonly [field: string]: unknown
}

export class PresenceEvents {
  readonly #services: PresenceServices
  readonly #connected = new Map<ClientIdentity, ConnectedClient>()
  /** User names by client id, for the stored sessions whose client was connected when this node crashed and has not been reported yet. */
  readonly #unreported = new Map<ClientId, SessionRecord['username']>()
  /** Timestamp of crash reports. It precedes any reconnect that resumes a session stored on this node. */
  readonly #startedAtMs: number

  constructor(services: PresenceServices) {
    this.#services = services
    this.#startedAtMs = this.#now()
  }

  /** Called for each session that is loaded at startup. */
  restored({ session, orphanSet, staged }: Pick<StoredSession, 'session' | 'orphanSet' | 'staged'>): void {
    const { clientId, disconnectedAtMs, username } = session
    const isClientSession = (orphanSet ?? staged ?? queueNameOf(clientId)) === undefined
    if (isClientSession && disconnectedAtMs === undefined) this.#unreported.set(clientId, username)
  }

  /** True if the client was connected when the node crashed, and that has yet to be published. */
  hasCrashReport(clientId: ClientId): boolean {
    return this.#unreported.has(clientId)
  }

  /** Cancels the crash report of a client whose stored session was discarded or replaced, as by a Clean Start on another node. */
  superseded(clientId: ClientId): void {
    this.#unreported.delete(clientId)
  }

  /** Called before the first CONNECT is served. */
  start(): void {
    const tenants = this.#services.access.policy.rules?.tenants?.active.keys() ?? []
    for (const tenant of [undefined, ...tenants]) this.#publish(tenant, 'reset', { ts: this.#startedAtMs })
    this.#reportCrashes()
  }

  /** Drops the unpublished crash reports. The next start reports the clients whose stored records still say "connected". */
  stop(): void {
    this.#unreported.clear()
  }

  connected({ connection, clientId, ...request }: ConnectRequest): void {
    if (connection.stream.isInProcess === true) return
    if (this.#unreported.has(clientId)) this.#reportCrash(clientId)
    const client = { clientId, connectedAtMs: this.#now(), localPort: connection.stream.localPort ?? null }
    this.#connected.set(connection, client)
    this.#publishClient('connected', {
      ...connectionFields(connection, client),
      ts: client.connectedAtMs,
      keepalive: request.keepAliveSeconds,
      clean_start: request.cleanStart,
      expiry_interval: request.expiryIntervalSeconds,
      connack: reason.success,
    })
  }

  /** Called when a connection closes, unless its CONNECT was refused. Only `ClientConnection.disconnect` passes `reasonCode`. */
  closed(connection: ClientIdentity, cause: EndCause | 'left', reasonCode?: number): void {
    const client = this.#connected.get(connection)
    if (client === undefined) return
    this.#connected.delete(connection)
    const ts = this.#now()
    this.#publishClient('disconnected', {
      ...connectionFields(connection, client),
      ts,
      disconnected_at: ts,
      reason: reasonCode === reason.administrativeAction ? 'kicked' : (REASONS[cause] ?? 'internal_error'),
    })
  }

  #reportCrashes(): void {
    let count = 0
    for (const clientId of this.#unreported.keys()) {
      if (count++ === CRASH_REPORTS_PER_TURN) return this.#services.clock.defer(() => this.#reportCrashes())
      this.#reportCrash(clientId)
      // Overwrite the stored record, which still says "connected", or the next incarnation would report the client again.
      this.#services.saveSession(clientId)
    }
  }

  #reportCrash(clientId: ClientId): void {
    const username = this.#unreported.get(clientId) || null
    this.#unreported.delete(clientId)
    this.#publishClient('disconnected', {
      clientid: clientId,
      username,
      ...UNKNOWN_CONNECTION,
      ts: this.#startedAtMs,
      disconnected_at: this.#startedAtMs,
      reason: 'node_down',
    })
  }

  /** The events of a tenant's client go only to that tenant, with local names. */
  #publishClient(event: 'connected' | 'disconnected', fields: ClientFields): void {
    const tenant = this.#services.access.policy.rules?.tenants && tenantOfClientId(fields.clientid)
    if (tenant === undefined) return this.#publish(undefined, clientTopic(fields.clientid, event), fields)
    const clientid = localClientId(tenant, fields.clientid) ?? ''
    const username = localName(tenant, fields.username ?? '') ?? null
    this.#publish(tenant, clientTopic(clientid, event), { ...fields, clientid, username })
  }

  #publish(tenant: string | undefined, subtopic: string, fields: object): void {
    const { router, publications } = this.#services
    const text = JSON.stringify({ node: router.self, ...fields })
    const topic = `$SYS/brokers/${router.self}/${subtopic}`
    publications.publish(
      brokerMessage(tenant === undefined ? topic : fullTopic(tenant, topic), text, 1, false),
    )
  }

  #now(): number {
    return Math.floor(this.#services.clock.wallNow())
  }
}

const REASONS: Readonly<Partial<Record<EndCause | 'left', string>>> = {
  left: 'normal',
  lost: 'tcp_closed',
  'keep-alive': 'keepalive_timeout',
  'taken-over': 'takenover',
  'not-authorized': 'not_authorized',
  expired: 'not_authorized',
  leaving: 'use_another_server',
  unavailable: 'server_busy',
}

/** Event fields that a crash report cannot fill, because the session record does not store them. */
const UNKNOWN_CONNECTION = {
  ipaddress: null,
  sockport: null,
  proto_name: null,
  proto_ver: null,
  connected_at: null,
}

function connectionFields(connection: ClientIdentity, client: ConnectedClient): ClientFields {
  return {
    clientid: client.clientId,
    username: connection.username ?? connection.claimedUsername ?? null,
    ipaddress: addressOf(connection.remote),
    sockport: client.localPort,
    proto_name: connection.version === 3 ? 'MQIsdp' : 'MQTT',
    proto_ver: connection.version,
    connected_at: client.connectedAtMs,
  }
}

/** Percent-encodes the client id into exactly one level. `%` is encoded too, so that no two ids share a topic. */
function clientTopic(clientId: ClientId, event: 'connected' | 'disconnected'): string {
  return `clients/${percentEncodeControlCharacters(clientId.replace(/[/+#%]/g, encodeURIComponent))}/${event}`
}
