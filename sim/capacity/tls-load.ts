/** Calculates the cost of client TLS, on the nodes and on load balancers that terminate it. Every connect is a full handshake. */
import type { Constants } from '../constants/constants.ts'
import type { CapacityPlan, Workload } from './capacity-plan.ts'

/** The total of all load balancers. */
export interface BalancerLoad {
  readonly cores: number
  readonly memoryBytes: number
}

/** Returns the share of clients whose TLS ends on a node. */
export function nativeTlsShare({ tlsShare, tlsOffloadShare }: Workload): number {
  return tlsShare * (1 - tlsOffloadShare)
}

/** Returns the cores that TLS would take in the whole cluster if every client used it. */
export function tlsCores(workload: Workload, connectsPerSecond: number, { values }: Constants): number {
  const packetsUs = clientPacketsPerSecond(workload) * values['tls.cpuUsPerPacket'].value
  return (packetsUs + connectsPerSecond * values['tls.cpuUsPerHandshake'].value) / 1e6
}

/** A balancer is assumed to need a node's CPU time for TLS, plus that of two socket writes to relay a packet. */
export function balancerLoad(
  { workload, limits, memory }: CapacityPlan,
  connectsPerSecond: number,
  constants: Constants,
): BalancerLoad {
  const share = workload.tlsShare * workload.tlsOffloadShare
  const relayUs = 2 * constants.values['node.cpuUsPerDeliveryAlone'].value
  const connections = share * workload.clients * (1 - memory.offlineShare)
  return {
    cores:
      share *
      (tlsCores(workload, connectsPerSecond, constants) + (clientPacketsPerSecond(workload) * relayUs) / 1e6),
    memoryBytes: connections * (memory.balancerBytesPerClient + 2 * limits.kernelBytesPerConnection),
  }
}

function clientPacketsPerSecond(workload: Workload): number {
  const { clients, publishesPerMinute, deliveriesPerPublish, acknowledgedShare } = workload
  return ((clients * publishesPerMinute) / 60) * (1 + deliveriesPerPublish) * (1 + acknowledgedShare)
}
