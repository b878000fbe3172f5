/**
 * Chooses the frame that keeps an idle WebSocket open through a proxy. It is an unsolicited pong, which needs no response (RFC 6455
 * section 5.5.3). A ping would not do, because Paho for Python answers it with an unmasked frame, which is a protocol error.
 */
import type { IncomingMessage } from 'node:http'
import type { WebSocket } from 'ws'

export interface Heartbeat {
  readonly intervalMs: number
  send(webSocket: WebSocket): void
}

/** Paho for Java and Android takes the start of a UUID's text as its key. Other clients send random bytes. */
const PAHO_JAVA_KEY = /^[\da-f]{8}-[\da-f]{4}-4[\da-f]$/
const NO_BYTES = Buffer.alloc(0)

/** Returns a function that selects the heartbeat for an upgrade request. With an interval of 0, there is none. */
export function heartbeatSelector(intervalMs: number): (request: IncomingMessage) => Heartbeat | undefined {
  const pong: Heartbeat = { intervalMs, send: webSocket => webSocket.pong() }
  // Paho for Java disconnects on any ping or pong. Other clients take an empty message for the end of the stream.
  const emptyMessage: Heartbeat = { intervalMs, send: webSocket => webSocket.send(NO_BYTES) }
  return ({ headers }) => {
    if (intervalMs === 0) return undefined
    const key = Buffer.from(headers['sec-websocket-key'] ?? '', 'base64').toString('latin1')
    return PAHO_JAVA_KEY.test(key) ? emptyMessage : pong
  }
}
