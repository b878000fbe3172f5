/** Compares a voter's etcd program with the cluster in which it is about to run. */
import { versionConflict } from '../../coordination/etcd/etcd-versions.ts'
import type { MemberContext } from './member-context.ts'
import type { MemberIdentity } from './member-directory.ts'
import type { Survey } from './survey.ts'

type Context = Pick<MemberContext, 'admin' | 'self'>

/** Returns why etcd `version` must not join the survey's cluster, or undefined if it may or there is none. */
export async function joinConflict(
  context: Context,
  version: string,
  survey: Survey,
): Promise<string | undefined> {
  const { cluster } = survey
  if (cluster === undefined) return undefined
  return resumeConflict(context, version, survey, {
    clusterId: cluster.clusterId,
    clusterVersion: cluster.version,
  })
}

/**
 * Returns why etcd `version` must not run in the cluster of this identity, or undefined if it may. The identity's cluster version counts
 * only if no other member states one.
 */
export async function resumeConflict(
  { admin, self }: Context,
  version: string,
  { voters, cluster }: Survey,
  { clusterId, clusterVersion }: MemberIdentity,
): Promise<string | undefined> {
  const peerUrls = new Set([...voters, ...(cluster?.members ?? [])].map(({ peerUrl }) => peerUrl))
  peerUrls.delete(self.peerUrl)
  const answers = await Promise.all([...peerUrls].map(url => admin.versions(url).catch(() => undefined)))
  const peers = answers.filter(answer => answer !== undefined).filter(peer => peer.clusterId === clusterId)
  // A member that is catching up may still state an earlier version.
  const latest = peers
    .flatMap(peer => peer.clusterVersion ?? [])
    .sort(new Intl.Collator('en', { numeric: true }).compare)
    .at(-1)
  return versionConflict(
    version,
    peers.map(peer => peer.version),
    latest ?? clusterVersion,
  )
}
