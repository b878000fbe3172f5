/** Describes a survey for the operator. */
import type { EtcdMember } from '../../coordination/etcd/etcd-admin.ts'
import { NEEDS_OPERATOR } from '../../coordination/etcd/etcd-faults.ts'
import { isMemberOf, majorityOf, votingMembers, type Survey } from './survey.ts'
import type { EtcdMemberStatus, ManagedEtcdStatus } from '../schemas/admin/cluster.ts'

export const NO_QUORUM =
  'etcd has no quorum; start the voters that are down. For a new cluster that was set up without "grapevine init", run "grapevine etcd init" on one voter. ' +
  'If a majority of the voters has permanently lost its data or changed its address, run "grapevine etcd init --force" on one surviving voter, which keeps the settings'

export function statusOf(survey: Survey): ManagedEtcdStatus {
  const listed = survey.cluster?.members ?? []
  const configured = survey.voters.map(voter => {
    const member = listed.find(candidate => isMemberOf(voter, candidate))
    return memberStatus(survey, voter.nodeId, voter.clientUrl, member)
  })
  const others = listed
    .filter(member => !survey.voters.some(voter => isMemberOf(voter, member)))
    .map(member => memberStatus(survey, member.name || hexId(member), member.clientUrl, member))
  const warnings = [
    quorumWarning(survey),
    survey.cluster?.isFull === true
      ? 'etcd is full (NOSPACE); if compaction and defragmentation do not clear this, raise coordination.etcd.quotaBytes'
      : undefined,
    ...configured.map(member => memberWarning(survey, member)),
    ...others.map(
      ({ nodeId }) =>
        `${nodeId} is a member, but is not in coordination.etcd.managed.voters; add it, or run "grapevine etcd remove ${nodeId}"`,
    ),
  ]
  return { members: [...configured, ...others], warnings: warnings.filter(text => text !== undefined) }
}

export function hexId({ id }: EtcdMember): string {
  return BigInt(id).toString(16)
}

function memberStatus(
  survey: Survey,
  nodeId: string,
  url: string,
  member: EtcdMember | undefined,
): EtcdMemberStatus {
  const { version, sizeBytes, sizeInUseBytes } = survey.reports.find(report => report.url === url) ?? {}
  const state = stateOf(survey, url, member)
  return { nodeId, url, state, memberId: member && hexId(member), version, sizeBytes, sizeInUseBytes }
}

function stateOf(
  { cluster, reports, faults }: Survey,
  url: string,
  member: EtcdMember | undefined,
): EtcdMemberStatus['state'] {
  const report = reports.find(candidate => candidate.url === url)
  if (report !== undefined && report.clusterId !== cluster?.clusterId) return 'other-cluster'
  if (report !== undefined) return report.isLeader ? 'leader' : 'follower'
  if (cluster !== undefined && member === undefined) return 'not-joined'
  if (member?.isLearner === true) return 'learner'
  return faults.get(url)?.name === 'no-leader' ? 'no-quorum' : 'unreachable'
}

function quorumWarning({ cluster, healthy, voters }: Survey): string | undefined {
  if (cluster === undefined) return NO_QUORUM
  if (!cluster.isFormed)
    return `the new etcd is not used until ${majorityOf(voters.length)} voters have joined`
  return healthy.length > majorityOf(votingMembers(cluster).length)
    ? undefined
    : 'the loss of one more voter would end the quorum; do not restart a voter now'
}

function memberWarning({ faults }: Survey, { nodeId, url, state }: EtcdMemberStatus): string | undefined {
  const fault = faults.get(url)
  if (state === 'other-cluster')
    return `${nodeId} runs a different etcd cluster; run "grapevine etcd join --force" on it`
  if (state === 'learner')
    return `${nodeId} is joining; no other voter can join until it has caught up or is removed`
  if (fault !== undefined && NEEDS_OPERATOR.has(fault.name)) return `${nodeId}: ${fault.reason}`
  if (state === 'not-joined') return `${nodeId} has not joined; start that node, or read its log`
  return state === 'unreachable' ? `${nodeId} is unreachable; start that node, or read its log` : undefined
}
