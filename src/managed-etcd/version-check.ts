/** Compares a voter's etcd program with the cluster in which it is about to run. */
import type { MemberVersions } from '../../coordination/etcd/etcd-admin.ts'
import { versionConflict } from '../../coordination/etcd/etcd-versions.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { MemberContext } from './member-context.ts'
import type { MemberIdentity } from './member-directory.ts'
import type { Survey } from './survey.ts'

type Context = Pick<MemberContext, 'admin' | 'self'>

/**
 * Returns why etcd `version` must not join the survey's cluster, or undefined if it may or there is none. Throws ETCD_UNREACHABLE if no
 * member states its versions.
 */
export async function joinConflict(
  context: Context,
  version: string,
  survey: Survey,
): Promise<string | undefined> {
  if (survey.cluster === undefined) return undefined
  const peers = await askPeers(context, survey, survey.cluster.clusterId)
  if (peers.length > 0) return conflictWith(version, peers, undefined)
  throw new GrapevineError(
    'ETCD_UNREACHABLE',
    `no other voter responds to ${context.self.nodeId} on its peer port; open coordination.etcd.managed.peerPort between the voters`,
  )
}

/** Returns why etcd `version` must not run on the data of this identity, or undefined if it may. */
export async function resumeConflict(
  context: Context,
  version: string,
  survey: Survey,
  { clusterId, clusterVersion }: MemberIdentity,
): Promise<string | undefined> {
  return conflictWith(version, await askPeers(context, survey, clusterId), clusterVersion)
}

/** A weaker `joinConflict` for a machine that has no certificate yet. It does not cover the members that are down. */
export function surveyConflict(version: string, { healthy }: Survey): string | undefined {
  const running = healthy.map(report => report.version)
  return versionConflict(version, running, undefined)
}

/** Returns the versions of the other members of this cluster that respond. */
async function askPeers(
  { admin, self }: Context,
  { voters, cluster }: Survey,
  clusterId: string | undefined,
): Promise<MemberVersions[]> {
  const peerUrls = new Set([...voters, ...(cluster?.members ?? [])].map(({ peerUrl }) => peerUrl))
  peerUrls.delete(self.peerUrl)
  const answers = await Promise.all([...peerUrls].map(url => admin.versions(url).catch(() => undefined)))
  return answers.filter(answer => answer !== undefined).filter(peer => peer.clusterId === clusterId)
}

/** `recorded` is the cluster version to assume if no peer states one. */
function conflictWith(
  version: string,
  peers: readonly MemberVersions[],
  recorded: string | undefined,
): string | undefined {
  // A member that is catching up may still state an earlier cluster version.
  const latest = peers
    .flatMap(peer => peer.clusterVersion ?? [])
    .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    .at(-1)
  const running = peers.map(peer => peer.version)
  return versionConflict(version, running, latest ?? recorded)
}
