/** Calculates the cost of client TLS on load balancers that terminate it. Every connect is a full handshake. */
import type { Constants } from '../constants/constants.ts'
import type { CapacityPlan, Workload } from './capacity-plan.ts'

/** The total of all load balancers. */
export interface BalancerLoad {
  readonly cores: number
  readonly memoryBytes: number
}

/** Returns the share of clients whose TLS ends on a node. */
export function terminatedTlsShare({ tlsShare, tlsOffloadShare }: Workload): number {
  return tlsShare * (1 - tlsOffloadShare)
}

/** A balancer is assumed to need a node's CPU time for TLS, plus that of two socket writes to relay a packet. */
export function balancerLoad(
  { workload, limits, memory }: CapacityPlan,
  connectsPerSecond: number,
  packetsPerSecond: number,
  { values }: Constants,
): BalancerLoad {
  const share = workload.tlsShare * workload.tlsOffloadShare
  const packetUs = values['tls.cpuUsPerPacket'].value + 2 * values['node.cpuUsPerDeliveryAlone'].value
  const connections = share * workload.clients * (1 - memory.offlineShare)
  return {
    cores:
      (share * (packetsPerSecond * packetUs + connectsPerSecond * values['tls.cpuUsPerHandshake'].value)) /
      1e6,
    memoryBytes: connections * (memory.balancerBytesPerClient + 2 * limits.kernelBytesPerConnection),
  }
}
