/** Compares a planned node with the voters that are running. A starting node applies its own checks, so these only fail earlier. */
import { clusterConflict, GrapevineError } from '../../core/errors.ts'
import { setupFailed } from '../errors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { votersOf } from '../../src/config/etcd-voters.ts'
import { programVersion } from '../../src/managed-etcd/etcd-program.ts'
import { MemberDirectory } from '../../src/managed-etcd/member-directory.ts'
import { isResponding, surveyWithAuthority } from '../../src/managed-etcd/survey.ts'
import { surveyConflict } from '../../src/managed-etcd/version-check.ts'
import { isListening } from '../../src/managed-etcd/voter-ports.ts'
import type { ClusterToken } from './cluster-token.ts'
import type { NodePlan } from './node-plan.ts'

export const USE_JOIN =
  'to add or replace a machine, even the first one, run "grapevine join" with the token of its cluster'

/** Throws CLUSTER_CONFLICT if there is a sign of an existing cluster. */
export async function assertNoCluster({ config }: NodePlan): Promise<void> {
  const { hasData, dataPath } = new MemberDirectory(config)
  if (hasData) throw clusterConflict(`${dataPath} holds the data of a cluster; ${USE_JOIN}`)
  const voters = votersOf(config.coordination.etcd)
  const found = voters[(await Promise.all(voters.map(isListening))).indexOf(true)]
  if (found !== undefined)
    throw clusterConflict(
      `${found.nodeId} already listens at ${found.peerUrl}, so a cluster may exist; ${USE_JOIN}. If it is the system's etcd service, stop it`,
    )
}

/**
 * Returns false if no quorum responds, as before the first start. Throws CLUSTER_TOKEN_INVALID, SETUP_FAILED, NODE_ID_TAKEN or
 * CLUSTER_CONFLICT.
 */
export async function checkJoin(
  token: ClusterToken,
  { config, isVoter }: NodePlan,
  clock: Clock,
): Promise<boolean> {
  const voters = votersOf(config.coordination.etcd)
  const survey = await surveyWithAuthority(token.authorities.etcd, voters, clock)
  if (survey.cluster === undefined) {
    for (const [url, { name }] of survey.faults) {
      if (name === 'not-trusted')
        throw new GrapevineError(
          'CLUSTER_TOKEN_INVALID',
          `the voter at ${url} belongs to a different cluster than the token; use that cluster's token, or list the current voters with --voters`,
        )
      if (name === 'client-certificate' || name === 'certificate-outdated')
        throw setupFailed(
          `a certificate was rejected on the connection to ${url}; check the clocks of both machines, and that voter's certificate`,
        )
    }
    return false
  }
  const running = survey.cluster.members.filter(member => isResponding(survey, member))
  const namesake = running.find(({ name }) => name === config.node.id)
  if (namesake !== undefined)
    throw new GrapevineError(
      'NODE_ID_TAKEN',
      `${namesake.name} is already running at ${namesake.clientUrl}; choose another --node.id, or stop that node for good`,
    )
  const unlisted = running.find(
    ({ name, clientUrl }) => !voters.some(voter => voter.nodeId === name && voter.clientUrl === clientUrl),
  )
  if (unlisted !== undefined)
    throw clusterConflict(
      `the list of voters lacks ${unlisted.name}, which is running at ${unlisted.clientUrl}; pass the current list with --voters, or stop that node if it is being replaced`,
    )
  if (isVoter) {
    const conflict = surveyConflict(await programVersion(config.coordination.etcd), survey)
    if (conflict !== undefined) throw clusterConflict(conflict)
  }
  return true
}
