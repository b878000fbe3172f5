import { once } from 'node:events'
import { connect, createServer, isIP } from 'node:net'
import { errorMessage, systemErrorCode } from '../../core/errors.ts'
import type { Voter } from '../config/etcd-voters.ts'

const CONNECT_TIMEOUT_MS = 2000

/** etcd binds only to IP addresses and `localhost`, so a voter with another host name listens on all interfaces. */
export function bindHost({ host }: Pick<Voter, 'host'>): string {
  return isIP(host) !== 0 || host === 'localhost' ? host : '0.0.0.0'
}

/** Detects a member that serves no requests, as before its first quorum or with a certificate from another CA. */
export async function isListening({ host, peerPort }: Voter): Promise<boolean> {
  const socket = connect({ host, port: peerPort })
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) })
    return true
  } catch {
    return false
  } finally {
    socket.destroy()
  }
}

/** Throws unless this machine can bind the voter's ports, which also shows that no other process runs its member. */
export async function assertPortsFree(voter: Voter): Promise<void> {
  for (const port of [voter.clientPort, voter.peerPort]) {
    const server = createServer(socket => socket.destroy()).listen(port, bindHost(voter))
    await once(server, 'listening').catch((error: unknown) => {
      const code = systemErrorCode(error) ?? errorMessage(error)
      const remedy =
        code === 'EADDRINUSE'
          ? 'stop the process that uses it, such as "grapevine etcd run" or the etcd service of the system'
          : 'correct its address in coordination.etcd.managed.voters'
      throw new Error(`${voter.nodeId} cannot listen on ${voter.host} port ${port} (${code}); ${remedy}`)
    })
    await once(server.close(), 'close')
  }
}
