/**
 * TCP keep-alive for the connections that nothing else watches. The peer's kernel answers the probes, so a silent client stays connected.
 */
import { readFileSync } from 'node:fs'
import type { Socket } from 'node:net'

interface KeepAliveProbes {
  readonly idleSeconds: number
  readonly intervalSeconds: number
  readonly count: number
}

const DEFAULT_IDLE_SECONDS = 300
/** The default of `net.ipv4.tcp_keepalive_time`. Any other value is an operator's choice. */
const LINUX_IDLE_SECONDS = 7200
/** Linux refuses a longer time. */
const IDLE_SECONDS_MAX = 32_767
const PROBE_COUNT = 5

let systemIdleSeconds: number | undefined

/** Returns probes that give up after one and a half times the idle time. `idleSecondsMax` is 0 unless an operator has set it. */
export function keepAliveProbes(
  idleSecondsMax: number,
  systemSeconds = (systemIdleSeconds ??= readSystemIdleSeconds()),
): KeepAliveProbes {
  const chosen = [idleSecondsMax, systemSeconds === LINUX_IDLE_SECONDS ? 0 : systemSeconds].filter(s => s > 0)
  const idleSeconds = chosen.length === 0 ? DEFAULT_IDLE_SECONDS : Math.min(...chosen, IDLE_SECONDS_MAX)
  return { idleSeconds, intervalSeconds: Math.ceil(idleSeconds / 2 / PROBE_COUNT), count: PROBE_COUNT }
}

export function probeSocket(socket: Socket, idleSecondsMax: number): void {
  const { idleSeconds, intervalSeconds, count } = keepAliveProbes(idleSecondsMax)
  socket.setKeepAlive(true, idleSeconds * 1000, intervalSeconds * 1000, count)
}

function readSystemIdleSeconds(): number {
  try {
    return Number(readFileSync('/proc/sys/net/ipv4/tcp_keepalive_time', 'utf8'))
  } catch {
    return LINUX_IDLE_SECONDS // another system
  }
}
