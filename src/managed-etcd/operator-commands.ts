/** The `grapevine etcd` commands that inspect or change the membership. They work whether or not the node is running. */
import type { EtcdAdmin } from '../../coordination/etcd/etcd-admin.ts'
import { faultReason, NEEDS_OPERATOR } from '../../coordination/etcd/etcd-faults.ts'
import { clusterConflict, configError, GrapevineError } from '../../core/errors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { votersOf, type Voter } from '../config/etcd-voters.ts'
import type { NodeConfig } from '../config/schema.ts'
import { programVersion } from './etcd-program.ts'
import { hexId, NO_QUORUM, statusOf } from './etcd-status.ts'
import type { MemberContext } from './member-context.ts'
import { MemberDirectory, type MemberRequest } from './member-directory.ts'
import { checkVoter } from './preflight.ts'
import { hasQuorumWithout, isResponding, openEtcdAdmin, takeSurvey, type Survey } from './survey.ts'
import { joinConflict } from './version-check.ts'
import { isListening } from './voter-ports.ts'
import type { ManagedEtcdStatus } from '../schemas/admin/cluster.ts'

/** On a voter whose member is not serving, the warnings also say if the version of its program is the cause. */
export function readEtcdStatus(config: NodeConfig, clock: Clock): Promise<ManagedEtcdStatus> {
  return withSurvey(config, clock, async (survey, admin) => {
    const status = statusOf(survey)
    const self = survey.voters.find(({ nodeId }) => nodeId === config.node.id)
    if (self === undefined || !survey.faults.has(self.clientUrl)) return status
    const conflict = await programVersion(config.coordination.etcd)
      .then(version => joinConflict({ admin, self }, version, survey))
      .catch(() => undefined)
    if (conflict === undefined) return status
    return { ...status, warnings: [...status.warnings, `${self.nodeId}: ${conflict}`] }
  })
}

/** Leaves a request for this voter's supervisor. Throws CLUSTER_CONFLICT if it is unsafe, and like `checkVoter`. */
export async function submitRequest(config: NodeConfig, request: MemberRequest, clock: Clock): Promise<void> {
  const self = ownVoter(config)
  await checkVoter(config, clock.wallNow())
  const directory = new MemberDirectory(config)
  await directory.open()
  const refusal = await withSurvey(config, clock, (survey, admin) =>
    refusalOf(request, survey, { admin, directory, etcd: config.coordination.etcd, self }),
  )
  if (refusal !== undefined) throw clusterConflict(refusal)
  await directory.saveRequest(request)
}

/** Returns why the request could create a second cluster, end a quorum or leave this voter unable to join, or undefined if it is safe. */
export async function refusalOf(
  request: MemberRequest,
  survey: Survey,
  { admin, directory, etcd, self }: Pick<MemberContext, 'admin' | 'directory' | 'etcd' | 'self'>,
): Promise<string | undefined> {
  if (request === 'join --force')
    return hasQuorumWithout(survey, self)
      ? joinConflict({ admin, self }, await programVersion(etcd), survey)
      : `the other voters have no quorum without ${self.nodeId}, so its data is kept; start them first`
  if (survey.cluster !== undefined)
    return `an etcd cluster with a quorum is already running at ${survey.cluster.url}; the other voters join it when they start`
  if (request !== 'init') {
    const unusable = [...survey.faults].find(([, { name }]) => name !== 'learner' && NEEDS_OPERATOR.has(name))
    return unusable && `cannot tell whether ${unusable[0]} has a quorum: ${unusable[1].reason}`
  }
  const remedy =
    'if a majority of the voters has permanently lost its data or changed its address, use --force on one surviving voter'
  if (directory.hasData) return `${self.nodeId} already has etcd data; start the voters, or ${remedy}`
  const listening = await Promise.all(survey.voters.map(isListening))
  const found = survey.voters[listening.indexOf(true)]
  return found && `${found.nodeId} already listens at ${found.peerUrl}, so a cluster may exist; ${remedy}`
}

/** Removes a member that does not respond. Throws CLUSTER_CONFLICT or ETCD_UNREACHABLE. */
export function removeMember(config: NodeConfig, nodeId: string, clock: Clock): Promise<void> {
  return withSurvey(config, clock, async (survey, admin) => {
    const { cluster } = survey
    if (cluster === undefined) throw new GrapevineError('ETCD_UNREACHABLE', NO_QUORUM)
    const { memberId } = statusOf(survey).members.find(status => status.nodeId === nodeId) ?? {}
    const member = cluster.members.find(candidate => hexId(candidate) === memberId)
    if (member === undefined)
      throw clusterConflict(`${nodeId} is not an etcd member; see "grapevine etcd status"`)
    if (isResponding(survey, member))
      throw clusterConflict(
        `the etcd member of ${nodeId} is running and would join again; stop that node, or restart it with a list of voters that omits it`,
      )
    await admin.remove(cluster.url, member.id).catch((error: unknown) => {
      throw clusterConflict(`etcd did not confirm the removal (${faultReason(error)}); retry`)
    })
  })
}

/** Throws CONFIG_INVALID unless the node is a voter. */
export function ownVoter({ node, coordination: { etcd } }: NodeConfig): Voter {
  const self = votersOf(etcd).find(({ nodeId }) => nodeId === node.id)
  if (self !== undefined) return self
  throw configError(
    `node.id: ${node.id} is not in coordination.etcd.managed.voters; run this command on a voter, with that node's configuration`,
  )
}

async function withSurvey<T>(
  config: NodeConfig,
  clock: Clock,
  use: (survey: Survey, admin: EtcdAdmin) => T | Promise<T>,
): Promise<T> {
  const admin = await openEtcdAdmin(config, clock)
  return takeSurvey(admin, votersOf(config.coordination.etcd))
    .then(survey => use(survey, admin))
    .finally(() => admin.close())
}
