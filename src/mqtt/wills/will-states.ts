/** The life cycle of a will (MQTT 5 sections 3.1.2.5 and 3.1.3.2.2). */

export type WillState =
  | 'none'
  /** The client is connected. */
  | 'armed'
  /** The client is offline, and a timer runs for the rest of the delay. */
  | 'delayed'
  /** The client is offline and no timer runs, because the node is starting, or the session is migrating or being claimed. */
  | 'suspended'
  /** The will waits for its turn to be published. The client can no longer cancel it. */
  | 'due'
  /** The will is published, but could still be lost with this node. */
  | 'unconfirmed'

export type WillEvent =
  /** The session is on this node without a connection. */
  | 'offline'
  /** The session has begun to migrate. Its client may resume it elsewhere before this node finds out. */
  | 'frozen'
  /** The delay has ended during a claim, which may be that of a client that returned in time. */
  | 'claiming'
  /** The delay or the session has ended [MQTT-3.1.2-8]. */
  | 'ended'
  /** Other nodes have given up on the connection or session while they considered this node dead. */
  | 'lost'
  /**
   * The client has sent a normal DISCONNECT [MQTT-3.14.4-3] or lost its right to the topic, or another node is responsible for the will.
   */
  | 'cancelled'
  | 'published-elsewhere'
  | 'sent'
  | 'confirmed'

export function nextState(state: WillState, event: WillEvent, isDelayOver: boolean): WillState {
  if (state === 'none') return state
  if (state === 'unconfirmed') return event === 'confirmed' ? 'none' : state
  if (event === 'published-elsewhere') return 'none'
  if (state === 'due') return event === 'sent' ? 'unconfirmed' : state
  switch (event) {
    case 'offline':
      return isDelayOver ? 'due' : 'delayed'
    case 'frozen':
      return isDelayOver ? 'due' : 'suspended'
    case 'claiming':
      return 'suspended'
    case 'ended':
    case 'lost':
      return 'due'
    case 'cancelled':
      return 'none'
    case 'sent':
    case 'confirmed':
      return state
  }
}
