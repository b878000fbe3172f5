import type { Socket } from 'node:net'
import { LatencyRecorder, type LatencySummary } from './latency-recorder.ts'
import { cpuSecondsOf, ownCpuSeconds } from './cpu-meter.ts'
import { userOf, type LoadTarget, type LoadTiming } from './flow-spec.ts'
import { BrokerFault, readBuffer } from './load-connection.ts'
import { openSocket } from './load-socket.ts'
import { disconnectPacket, encodeConnect } from './mqtt-packets.ts'

export interface ConnectStormSpec {
  /** Clients per wave. They stay connected until the whole wave has connected. */
  clients: number
  /** Maximum CONNECTs in flight. */
  window: number
}

export interface ConnectStormResult {
  connectsPerSecond: number
  waves: number
  /** Time from opening the socket to CONNACK. */
  latency: LatencySummary
  brokerCores: number
  loadCores: number
}

/**
 * Connects waves of clients with clean sessions, as after a network outage. Each wave connects as fast as the window
 * allows and then disconnects; only connecting is measured. Throws `BrokerFault` if a connection is refused or
 * breaks before its wave is complete.
 */
export async function runConnectStorm(
  spec: ConnectStormSpec,
  target: LoadTarget,
  timing: LoadTiming,
): Promise<ConnectStormResult> {
  const latency = new LatencyRecorder()
  let seconds = 0
  let waves = 0
  let brokerCpu = 0
  let loadCpu = 0
  let wave = 0
  for (const start = performance.now(); performance.now() - start < timing.warmupMs; wave++) {
    await closeAll((await connectWave(spec, target, wave, latency)).sockets)
  }
  latency.measure(performance.now(), Number.POSITIVE_INFINITY)
  while (seconds < timing.measureMs / 1000) {
    const brokerBefore = cpuSecondsOf(target.pid)
    const loadBefore = ownCpuSeconds()
    const connected = await connectWave(spec, target, wave++, latency)
    brokerCpu += cpuSecondsOf(target.pid) - brokerBefore
    loadCpu += ownCpuSeconds() - loadBefore
    seconds += connected.seconds
    waves++
    await closeAll(connected.sockets)
  }
  return {
    connectsPerSecond: (waves * spec.clients) / seconds,
    waves,
    latency: latency.summary(),
    brokerCores: brokerCpu / seconds,
    loadCores: loadCpu / seconds,
  }
}

/** Connects all clients at once, and leaves them connected. */
export async function connectAtOnce(clients: number, target: LoadTarget) {
  const latency = new LatencyRecorder()
  latency.measure(performance.now(), Number.POSITIVE_INFINITY)
  const { seconds } = await connectWave({ clients, window: clients }, target, 0, latency)
  return { loginsPerSecond: clients / seconds, slowestLoginMs: latency.summary().maxMs }
}

async function connectWave(
  spec: ConnectStormSpec,
  target: LoadTarget,
  wave: number,
  latency: LatencyRecorder,
): Promise<{ sockets: Socket[]; seconds: number }> {
  const sockets: Socket[] = []
  const start = performance.now()
  await new Promise<void>((resolve, reject) => {
    let connected = 0
    const openNext = () => {
      const openedAt = performance.now()
      const clientId = `bench-storm-${wave}-${sockets.length}`
      let answered = false
      const socket = openSocket(target, {
        buffer: readBuffer,
        callback: () => {
          if (answered) return true
          answered = true
          if (readBuffer[0] !== 0x20 || readBuffer[3] !== 0)
            reject(new BrokerFault(`${clientId}: CONNECT was refused`))
          latency.chunkStart(performance.now())
          latency.record(openedAt)
          latency.chunkEnd()
          if (++connected === spec.clients) resolve()
          else if (sockets.length < spec.clients) openNext()
          return true
        },
      })
      const user = userOf(target, sockets.length)
      socket.write(encodeConnect({ version: target.version, clientId, cleanSession: true, user }))
      socket.on('error', error => {
        reject(new BrokerFault(`${clientId}: ${error.message}`))
      })
      socket.once('close', () => {
        // This has no effect once the wave is complete, which is when `closeAll` closes the sockets.
        reject(new BrokerFault(`${clientId}: closed ${answered ? 'after' : 'without'} CONNACK`))
      })
      sockets.push(socket)
    }
    for (let i = 0; i < Math.min(spec.window, spec.clients); i++) openNext()
  })
  return { sockets, seconds: (performance.now() - start) / 1000 }
}

/** Sends DISCONNECT on every socket and waits for the broker to close them. Destroys them after 5 s. */
async function closeAll(sockets: Socket[]): Promise<void> {
  const forced = setTimeout(() => {
    for (const socket of sockets) socket.destroy()
  }, 5000)
  await Promise.all(
    sockets.map(async socket => {
      await new Promise<void>(resolve => {
        socket.once('close', () => {
          resolve()
        })
        socket.write(disconnectPacket)
      })
    }),
  )
  clearTimeout(forced)
}
