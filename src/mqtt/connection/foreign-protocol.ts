import { packetType } from '../wire/packet-types.ts'
import { asBuffer } from '../wire/utf8.ts'

/** First byte of a TLS handshake. Read as MQTT, it would start a too-short CONNECT with reserved flags set. */
const TLS_HANDSHAKE = 0x16
const METHOD = /^(GET|HEAD|POST|PUT|DELETE|OPTIONS|CONNECT|PATCH|TRACE|PRI) /
/** The signature of PROXY protocol version 2. */
const PROXY_2 = '\r\n\r\n\0\r\nQUIT\n'

/**
 * Guesses the peer's protocol from its first bytes and returns advice for the log, or undefined for a CONNECT. The
 * caller must reject other input at once, because it may announce a length that never arrives [MQTT-3.1.0-1].
 */
export function foreignProtocolOf(chunk: Uint8Array): string | undefined {
  if (chunk[0] === TLS_HANDSHAKE && chunk[1] === 3) {
    return 'a TLS handshake: this port expects plain MQTT; for TLS, connect to mqtt.tls.port'
  }
  if ((chunk[0] as number) >> 4 === packetType.connect) return undefined
  const start = asBuffer(chunk).toString('latin1', 0, 16)
  if (METHOD.test(start)) {
    return 'an HTTP request: this port expects plain MQTT; for WebSocket, connect to mqtt.ws.port'
  }
  if (start.startsWith('PROXY ') || start.startsWith(PROXY_2)) {
    return 'a PROXY protocol header from an address not listed in mqtt.proxyProtocol: add it there if it is a load balancer'
  }
  return 'the first packet is not CONNECT'
}
