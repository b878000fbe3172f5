import { connect } from 'node:net'

/** Long enough for a TCP connect between continents; within a site it takes about a millisecond. */
const CONNECT_TIMEOUT_MS = 300
const RESPONSE_TIMEOUT_MS = 2000
/** The first message of a libp2p connection, which the listener repeats. */
const GREETING = '\x13/multistream/1.0.0\n'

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

/** True if libp2p responds at one of these multiaddrs. Unlike `isListening`, it is false for a proxy without a backend. Never rejects. */
export async function isMeshAnswering(addresses: readonly string[]): Promise<boolean> {
  return (await Promise.all(addresses.map(answersGreeting))).includes(true)
}

function answersGreeting(address: string): Promise<boolean> {
  const [, , host, transport, port] = address.split('/')
  if (host === undefined || transport !== 'tcp') return Promise.resolve(false)
  return new Promise(resolve => {
    const socket = connect({ host, port: Number(port), timeout: RESPONSE_TIMEOUT_MS })
    const end = (hasAnswered: boolean): void => {
      socket.destroy()
      resolve(hasAnswered)
    }
    socket.once('data', bytes => end(GREETING.startsWith(bytes.toString())))
    for (const event of ['timeout', 'error', 'close']) socket.once(event, () => end(false))
    socket.write(GREETING)
  })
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
