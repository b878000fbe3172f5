import { connect } from 'node:net'

/** Long enough for a TCP connect between continents; within a site it takes about a millisecond. */
const CONNECT_TIMEOUT_MS = 300

/**
 * True if one of these multiaddrs accepts a TCP connection. The kernel accepts for a paused or overloaded process, but
 * not for one that has exited or whose machine is down. Addresses in `own` are skipped: containers on different machines can have the same
 * private address, and this node would then connect to itself. Never rejects.
 */
export async function isListening(addresses: readonly string[], own: readonly string[]): Promise<boolean> {
  const here = new Set(own.map(withoutPeerId))
  const endpoints = addresses.map(withoutPeerId).filter(endpoint => !here.has(endpoint))
  const answers = await Promise.all(endpoints.map(acceptsConnection))
  return answers.includes(true)
}

function withoutPeerId(address: string): string {
  return address.split('/').slice(0, 5).join('/')
}

function acceptsConnection(endpoint: string): Promise<boolean> {
  const [, , host, transport, port] = endpoint.split('/')
  if (host === undefined || transport !== 'tcp') return Promise.resolve(false)
  return new Promise(resolve => {
    const socket = connect({ host, port: Number(port) })
    const end = (isAccepted: boolean): void => {
      clearTimeout(timer)
      socket.destroy()
      resolve(isAccepted)
    }
    // Poll I/O once more before timing out, in case this process was stalled and the connection is already up.
    const timer = setTimeout(() => setImmediate(() => end(false)), CONNECT_TIMEOUT_MS)
    socket.once('connect', () => end(true))
    socket.once('error', () => end(false))
  })
}
