/** A script of what MQTT applications do. It is plain data, so that every broker gets the same input. */
import type { IPublishPacket, QoS } from 'mqtt-packet'

export interface Script {
  /** The prefix of the script's client ids and topics. Scripts can therefore share a broker. */
  readonly name: string
  readonly clients: readonly ClientOptions[]
  readonly rounds: readonly Round[]
}

export interface ClientOptions {
  readonly name: string
  readonly version: 4 | 5
  readonly isPersistent: boolean
  readonly receiveMaximum?: number
}

/** Every client is connected at the end of a round. The brokers are compared then, once the traffic has stopped. */
export interface Round {
  readonly title: string
  /** The stages run in turn, and the steps of one stage run concurrently. */
  readonly stages: readonly (readonly Step[])[]
  /** Clients that are offline during some of the traffic. Timing decides which QoS 0 messages they get. */
  readonly absent?: readonly string[]
  /** The filter to which `LATECOMER` subscribes during the traffic. */
  readonly lateFilter?: string
}

export type Step = { readonly client: string } & (
  | {
      /** Takes the client's previous connection over if that is still open. */
      readonly does: 'connect'
      readonly node: number
      readonly isCleanStart: boolean
      readonly will?: Message
      /** The will of the connection that is taken over. */
      readonly triggers?: Message
      /** Sent as soon as CONNACK arrives. */
      readonly request?: Request
    }
  | {
      readonly does: 'leave'
      readonly by: 'DISCONNECT' | 'DISCONNECT with will' | 'closing'
      /** The step ends when `SERVICE` has received this will. */
      readonly triggers?: Message
    }
  | {
      readonly does: 'subscribe'
      readonly subscription: Subscription
      /** Sent without waiting for SUBACK. */
      readonly request?: Request
      /** `SERVICE` publishes to this topic until SUBACK arrives. */
      readonly busyTopic?: string
    }
  | { readonly does: 'unsubscribe'; readonly filter: string }
  | { readonly does: 'publish'; readonly messages: readonly Message[] }
  | { readonly does: 'stop acknowledging' | 'stop reading' | 'catch up' }
)

export interface Message {
  /** `PUBLISHER#NUMBER`. The payload begins with it, except for a deletion. */
  readonly label: string
  readonly topic: string
  readonly qos: QoS
  readonly retain: boolean
  /** The payload is padded to this size. 0 makes it empty, which deletes the retained message. */
  readonly bytes?: number
  readonly properties?: IPublishPacket['properties'] & { readonly willDelayInterval?: number }
}

/** `SERVICE` publishes `response` when it receives `message`. */
export interface Request {
  readonly message: Message
  readonly response: Message
}

export interface Subscription {
  readonly filter: string
  readonly qos: QoS
  readonly identifier?: number
  readonly nl?: boolean
  readonly rap?: boolean
  readonly rh?: number
}

/** This node batches its route changes for longer than a request and its response take, even on a busy machine. */
export const SLOW_NODE = 2

/** Responds to requests and watches wills. It never reconnects or stalls. */
export const SERVICE = 'service'
/** Subscribes while retained messages change. Timing decides what it receives, so only its last values are checked. */
export const LATECOMER = 'latecomer'
/** Subscribes to the archive while live messages arrive. */
export const READER = 'reader'

/**
 * Retained messages that all scripts share, because storing them takes longer than a script does. The large ones exceed a connection's
 * output limit and the socket buffers together.
 */
export const ARCHIVE: readonly Message[] = Array.from({ length: 500 }, (_, index) => ({
  label: `archivist#${index}`,
  topic: `archive/${index < 300 ? 'small' : 'large'}/${index}`,
  qos: 1,
  retain: true,
  bytes: index < 300 ? 1000 : 100_000,
}))

export function publisherOf(label: string): string {
  return label.split('#')[0]!
}

/** The messages that the round publishes, including the wills that it triggers. */
export function messagesOf(round: Round): Message[] {
  return round.stages.flat().flatMap(step => {
    if (step.does === 'publish') return step.messages
    if ('triggers' in step) return step.triggers
    return 'request' in step ? [step.request.message, step.request.response] : []
  })
}

/** The round's retained messages and deletions, by topic. */
export function writesOf(round: Round): Map<string, Message[]> {
  return Map.groupBy(
    messagesOf(round).filter(({ retain }) => retain),
    ({ topic }) => topic,
  )
}

/** True if several clients made these writes to one topic, so that timing decides which is stored. */
export function isContested(writes: readonly Message[]): boolean {
  return new Set(writes.map(({ label }) => publisherOf(label))).size > 1
}
