/** Asks all voters for their state. Every decision about a managed etcd is made from such a survey. */
import { followEtcdAccess } from '../../coordination/etcd/etcd-access.ts'
import { EtcdAdmin, type EtcdMember, type MemberReport } from '../../coordination/etcd/etcd-admin.ts'
import { etcdFault, type EtcdFault } from '../../coordination/etcd/etcd-faults.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Voter } from '../config/etcd-voters.ts'
import type { NodeConfig } from '../config/schema.ts'
import { issueCertificate, type Credentials } from './certificate-authority.ts'

export interface Survey {
  readonly voters: readonly Voter[]
  /** From all members that have a quorum, in whichever cluster. */
  readonly reports: readonly MemberReport[]
  /** Why the other members gave no report, by client URL. */
  readonly faults: ReadonlyMap<string, EtcdFault>
  /** A report from the cluster that nodes use and join, from its leader if possible. Undefined if no cluster has a quorum. */
  readonly cluster: MemberReport | undefined
  /** The reports from that cluster. */
  readonly healthy: readonly MemberReport[]
}

export async function openEtcdAdmin(
  { coordination: { etcd } }: NodeConfig,
  clock: Clock,
): Promise<EtcdAdmin> {
  return new EtcdAdmin(await followEtcdAccess(etcd, etcd.endpoints), () => clock.wallNow())
}

/** Never rejects. */
export async function takeSurvey(admin: EtcdAdmin, voters: readonly Voter[]): Promise<Survey> {
  const reports: MemberReport[] = []
  const faults = new Map<string, EtcdFault>()
  const asked = new Set<string>()
  const ask = async ({ clientUrl }: Voter | EtcdMember): Promise<void> => {
    if (clientUrl === '' || asked.has(clientUrl)) return
    asked.add(clientUrl)
    try {
      const report = await admin.report(clientUrl)
      if (!reports.some(({ memberId }) => memberId === report.memberId)) reports.push(report)
      // While the list of voters is being changed, the cluster has members that this node's configuration lacks.
      await Promise.all(report.members.map(ask))
    } catch (error) {
      faults.set(clientUrl, etcdFault(error))
    }
  }
  await Promise.all(voters.map(ask))
  const [cluster] = reports.sort(byPreference)
  const healthy = reports.filter(({ clusterId }) => clusterId === cluster?.clusterId)
  return { voters, reports, faults, cluster, healthy }
}

/** Takes a survey from a machine that has no certificate yet. */
export function surveyWithAuthority(
  authority: Credentials,
  voters: readonly Voter[],
  clock: Clock,
): Promise<Survey> {
  const request = { subject: 'join', hosts: [], isClient: true }
  const { cert, key } = issueCertificate(authority, request, clock.wallNow())
  const tls = {
    rootCertificate: Buffer.from(authority.cert),
    certChain: Buffer.from(cert),
    privateKey: Buffer.from(key),
  }
  const admin = new EtcdAdmin({ tls }, () => clock.wallNow())
  return takeSurvey(admin, voters).finally(() => admin.close())
}

/** If `init` has created several clusters, all nodes prefer the same one. */
function byPreference(a: MemberReport, b: MemberReport): number {
  return (
    Number(b.isFormed) - Number(a.isFormed) ||
    b.members.length - a.members.length ||
    a.clusterId.localeCompare(b.clusterId, 'en') ||
    Number(b.isLeader) - Number(a.isLeader)
  )
}

export function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1
}

export function votingMembers({ members }: MemberReport): EtcdMember[] {
  return members.filter(({ isLearner }) => !isLearner)
}

/** Also matches by peer URL, because a member has no name until it has started. */
export function isMemberOf(voter: Voter, { name, peerUrl }: EtcdMember): boolean {
  return name === voter.nodeId || peerUrl === voter.peerUrl
}

export function hasQuorumWithout({ cluster, healthy }: Survey, voter: Voter): boolean {
  const others = healthy.filter(({ url }) => url !== voter.clientUrl)
  return cluster !== undefined && others.length >= majorityOf(votingMembers(cluster).length)
}

/** True if the member's process responded, even if only with an error of its own. */
export function isResponding({ reports, faults }: Survey, { id, clientUrl }: EtcdMember): boolean {
  const fault = faults.get(clientUrl)?.name
  return reports.some(({ memberId }) => memberId === id) || fault === 'no-leader' || fault === 'learner'
}
