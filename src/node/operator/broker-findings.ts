import type { Coordinator } from '../../../coordination/coordinator.ts'
import { describeRefused } from '../../../coordination/members/unsupported-members.ts'
import { FENCE_NEEDED } from '../../../coordination/peer-leases/unfenced-incarnations.ts'
import { memberLimitWarning } from '../../../core/member-limit.ts'
import type { Finding } from '../../health/health-report.ts'
import type { BrokerLosses } from '../../losses/broker-losses.ts'
import type { SessionRegistry } from '../../mqtt/session/session-registry.ts'
import type { BrokerPorts } from '../broker-ports.ts'

const NEAR_QUOTA = 'etcd is at or near its quota, so new persistent sessions are refused'
const OVERLOADED = 'overloaded, so new connections wait for a second or more'
const SATURATED = 'overloaded, so the event loop is repeatedly delayed by more than 100 ms'

export function sessionFindings({ abandoned: { warning } }: SessionRegistry): Finding[] {
  return warning === undefined ? [] : [{ kind: 'sessions-ended-early', detail: warning }]
}

export function lossFindings({ warning }: BrokerLosses): Finding[] {
  return warning === undefined ? [] : [{ kind: 'messages-lost', detail: warning }]
}

/** Returns the problems of a broker that no readiness check reports. */
export function brokerFindings(
  { storeSize, admission, shedding }: BrokerPorts,
  coordinator: Coordinator,
): Finding[] {
  const findings: Finding[] = []
  if (storeSize.isNearQuota()) findings.push({ kind: 'etcd-quota', detail: NEAR_QUOTA })
  if (coordinator.peerLeases.unfenced.needsFence)
    findings.push({ kind: 'fence-needed', detail: FENCE_NEEDED })
  const { paused } = coordinator.mode.status()
  if (paused !== undefined) {
    const detail = `subscription writes to etcd are paused (${paused}), and changes propagate over the mesh; run grapevine mode set gossip, or raise the quota`
    findings.push({ kind: 'etcd-writes-paused', detail })
  }
  if (admission?.isOverloaded === true) findings.push({ kind: 'overload', detail: OVERLOADED })
  else if (shedding?.isSaturated === true) findings.push({ kind: 'overload', detail: SATURATED })
  const tooLarge = memberLimitWarning(coordinator.members)
  if (tooLarge !== undefined) findings.push({ kind: 'configuration', detail: tooLarge })
  const { refusedMembers } = coordinator
  if (refusedMembers.length > 0)
    findings.push({ kind: 'configuration', detail: describeRefused(refusedMembers) })
  return findings
}
