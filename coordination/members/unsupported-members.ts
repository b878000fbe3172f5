/** The rules for members of a release that is too old to share a cluster with this one (PROTOCOL 2.4). */
import { pause } from '../../core/backoff.ts'
import {
  isSupportedRelease,
  OLDEST_PEER_RELEASE,
  refusesUnsupportedReleases,
} from '../../core/capabilities.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { decodeMember } from '../records/member-record.ts'
import { withRetries } from '../store/store-calls.ts'

type Context = Omit<CoordinationContext, 'nodeId'>

const POLL_MS = 250

/**
 * Throws CLUSTER_TOO_OLD if members of an unsupported release are running. It writes nothing. The keys of killed members remain until their
 * leases expire, and a restart of etcd renews those, so it first waits for up to two lease TTLs.
 */
export async function checkMemberReleases(context: Context, leaseTtlMs: number): Promise<void> {
  const { clock, logger } = context
  const read = async (): Promise<Member[]> =>
    blockingMembers(await withRetries(context, leaseTtlMs, () => readMembers(context)))
  let blocking = await read()
  if (blocking.length === 0) return
  const waitMsMax = 2 * leaseTtlMs
  logger.warn(`waiting to join: members older than ${OLDEST_PEER_RELEASE} are still registered`, {
    event: 'node.waiting-for-old-members',
    members: listOf(blocking),
    waitMsMax,
  })
  for (const endMs = clock.now() + waitMsMax; blocking.length > 0; blocking = await read()) {
    if (clock.now() >= endMs) throw clusterTooOld(blocking)
    await pause(clock, POLL_MS)
  }
}

/** An old node that the cluster already refuses cannot become ready, and must not keep upgraded nodes from restarting. */
function blockingMembers(members: readonly Member[]): Member[] {
  const unsupported = members.filter(member => !isSupportedRelease(member))
  const areRefused = members.some(refusesUnsupportedReleases)
  return areRefused ? unsupported.filter(({ state }) => state === 'ready') : unsupported
}

export async function readMembers({ store, keys }: Pick<Context, 'store' | 'keys'>): Promise<Member[]> {
  return (await store.range(keys.members)).entries.flatMap(({ key, value }) => {
    const name = keys.parseMember(key)
    return (name && decodeMember(name.nodeId, name.incarnation, value)) ?? []
  })
}

export function clusterTooOld(members: readonly Member[]): GrapevineError {
  return new GrapevineError(
    'CLUSTER_TOO_OLD',
    `this node cannot join running members older than ${OLDEST_PEER_RELEASE}: ${listOf(members)}; either upgrade every node to ${OLDEST_PEER_RELEASE} first, one at a time, or stop all nodes and then start them with this version`,
  )
}

/** Describes refused members for the log and the health report. */
export function describeRefused(members: readonly Member[]): string {
  return `refusing members older than ${OLDEST_PEER_RELEASE}: ${listOf(members)}; their sessions are unavailable until you upgrade or stop these nodes`
}

function listOf(members: readonly Member[]): string {
  return members.map(({ nodeId, version }) => `${nodeId} (${version})`).join(', ')
}
