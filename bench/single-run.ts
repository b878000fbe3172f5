import { totalCpuSecondsOf } from './load/cpu-meter.ts'
import type { LoadTiming } from './load/flow-spec.ts'
import type { SocketOptions } from './load/load-socket.ts'
import type { ProtocolVersion } from './load/mqtt-packets.ts'
import { startLoad } from './load-generator.ts'
import { machineCpuSeconds } from './machine.ts'
import type { BrokerPeer, RunningBroker, StartOptions, VariantSettings } from './peers/broker-peer.ts'
import { createCertificate } from './peers/certificate.ts'
import { ownNodes } from './peers/own-nodes.ts'
import type { RunReport } from './report/bench-report.ts'
import type { Scenario } from './scenarios/scenario.ts'
import { type Placement, scoped } from './scope.ts'

export interface SingleRunOptions extends Placement {
  scenario: Scenario
  peer: BrokerPeer
  variant: VariantSettings
  version: ProtocolVersion
  timing: LoadTiming
  progress: (step: string) => void
}

/**
 * Runs one measurement with a fresh broker and load process, and stops both afterwards. Throws `RunFailure` if the
 * measurement fails and `BrokerStartError` if the broker does not start. Other errors, such as an abort, pass through.
 */
export async function singleRun(options: SingleRunOptions): Promise<RunReport> {
  const { scenario, version, timing, cores, progress } = options
  const { signal, variant } = options
  const tuneFor = scenario.tuneFor ?? ('throughput' as const)
  const peer = scenario.startsBrokers === undefined ? options.peer : ownNodes
  const start = {
    core: cores?.broker ?? null,
    signal,
    tuneFor,
    isTls: scenario.needs?.tls === true && peer.hasTls === true,
    isWebSocket: scenario.needs?.webSocket === true,
    ...variant,
  }
  return await withBroker(peer, start, (broker, certFile) =>
    scoped(
      { broker, brokerName: options.peer.name, variant, timing, cores, signal, progress },
      async scope => {
        const load = startLoad(scope)
        const watch = watchOthers()
        const target = { ...addressOf(broker, certFile, start.isWebSocket), version, pid: broker.pid }
        return { ...(await scenario.measure({ ...scope, load, target })), otherCores: watch() }
      },
    ),
  )
}

/** Returns the listener that the scenario's clients connect to. */
function addressOf(broker: RunningBroker, certFile: string | undefined, isWebSocket: boolean): SocketOptions {
  if (isWebSocket) return { port: broker.webSocketPort ?? 0, certFile, isWebSocket }
  return certFile === undefined ? { port: broker.port } : { port: broker.tlsPort ?? 0, certFile }
}

/** Runs `use` against a fresh broker with a directory of its own. */
export async function withBroker<T>(
  peer: BrokerPeer,
  { isTls = false, ...options }: Omit<StartOptions, 'directory'> & { isTls?: boolean },
  use: (broker: RunningBroker, certFile: string | undefined) => Promise<T>,
): Promise<T> {
  return await scoped({ cores: null, signal: options.signal }, async ({ directory, own }) => {
    const certificate = isTls ? createCertificate(directory) : undefined
    return use(own(await peer.start({ ...options, directory, certificate })), certificate?.certFile)
  })
}

/**
 * Starts measuring the CPU use of unrelated processes; the returned function gives it in mean cores. This process, its running
 * descendants and the children that it has reaped are not counted.
 */
function watchOthers(): () => number {
  const used = () => machineCpuSeconds() - totalCpuSecondsOf(process.pid)
  const startedAt = performance.now()
  const before = used()
  return () => Math.max(0, (used() - before) / ((performance.now() - startedAt) / 1000))
}
