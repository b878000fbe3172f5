import { json } from 'node:stream/consumers'
import type { IMember } from 'etcd3'
import type { EtcdAccess } from './etcd-access.ts'
import type { EtcdClient } from './etcd-client.ts'
import { EtcdEndpoint } from './etcd-endpoints.ts'
import { getPage } from './etcd-http.ts'
import { FORMED_KEY } from './one-cluster.ts'

/** An entry of etcd's member list. `name` and `clientUrl` are empty until the member has started once. */
export interface EtcdMember {
  readonly id: string
  readonly name: string
  readonly peerUrl: string
  readonly clientUrl: string
  readonly isLearner: boolean
}

/** The state of a voting member that has a quorum, and of its cluster. */
export interface MemberReport {
  readonly url: string
  readonly clusterId: string
  readonly memberId: string
  readonly isLeader: boolean
  readonly version: string
  readonly revision: number
  readonly sizeBytes: number
  readonly sizeInUseBytes: number
  /** True while the NOSPACE alarm is raised. */
  readonly isFull: boolean
  /** True if the cluster has `FORMED_KEY`. */
  readonly isFormed: boolean
  readonly members: readonly EtcdMember[]
}

/** The versions that a member states on its peer port, where it responds even without a quorum. */
export interface MemberVersions {
  readonly clusterId: string
  /** The version of the member's program. */
  readonly version: string
  /** The minor version whose features the cluster uses. etcd raises it once every member runs a later one. Undefined in a new cluster. */
  readonly clusterVersion: string | undefined
}

const UNDECIDED_VERSIONS = ['not_decided', '3.0.0']
const REPORT_TIMEOUT_MS = 2000
const CHANGE_TIMEOUT_MS = 5000
const MAINTENANCE_TIMEOUT_MS = 300_000

/** etcd's membership and maintenance calls. Each goes to the one member at `url`, is not retried, and rejects with etcd3's errors. */
export class EtcdAdmin {
  readonly #access: EtcdAccess
  readonly #wallNow: () => number
  readonly #clients = new Map<string, EtcdClient>()

  constructor(access: EtcdAccess, wallNow: () => number) {
    this.#access = access
    this.#wallNow = wallNow
  }

  /** Rejects if the member is a learner or has no quorum. */
  async report(url: string): Promise<MemberReport> {
    const { kv, maintenance, cluster } = this.#client(url)
    const options = this.#within(REPORT_TIMEOUT_MS)
    // The linearizable read proves the quorum. It also makes the member list current, which etcd 3.4 reads locally.
    const { header, kvs } = await kv.range({ key: FORMED_KEY }, options)
    const [status, { members }] = await Promise.all([
      maintenance.status(options),
      cluster.memberList({}, options),
    ])
    return {
      url,
      clusterId: header.cluster_id,
      memberId: header.member_id,
      isLeader: status.leader === header.member_id,
      version: status.version,
      revision: Number(header.revision),
      sizeBytes: Number(status.dbSize),
      sizeInUseBytes: Number(status.dbSizeInUse),
      isFull: status.errors.some(error => error.includes('NOSPACE')),
      isFormed: kvs.length > 0,
      members: members.map(toMember),
    }
  }

  async versions(peerUrl: string): Promise<MemberVersions> {
    await this.#access.refresh?.()
    const members = await getPage(peerUrl, '/members', this.#access)
    const clusterId = BigInt(`0x${String(members.resume().headers['x-etcd-cluster-id'])}`).toString()
    const page = await getPage(peerUrl, '/version', this.#access)
    const { etcdserver, etcdcluster } = (await json(page)) as Record<'etcdserver' | 'etcdcluster', string>
    const clusterVersion = UNDECIDED_VERSIONS.includes(etcdcluster) ? undefined : etcdcluster
    return { clusterId, version: etcdserver, clusterVersion }
  }

  async markFormed(url: string): Promise<void> {
    await this.#client(url).kv.put({ key: FORMED_KEY, value: Buffer.alloc(0) }, this.#within())
  }

  /** Returns the new member's id and the member list that includes it. */
  async addLearner(url: string, peerUrl: string): Promise<{ id: string; members: EtcdMember[] }> {
    const request = { peerURLs: [peerUrl], isLearner: true }
    const { member, members } = await this.#client(url).cluster.memberAdd(request, this.#within())
    return { id: member.ID, members: members.map(toMember) }
  }

  async promote(url: string, id: string): Promise<void> {
    await this.#client(url).cluster.memberPromote({ ID: id }, this.#within())
  }

  async updatePeerUrl(url: string, id: string, peerUrl: string): Promise<void> {
    await this.#client(url).cluster.memberUpdate({ ID: id, peerURLs: [peerUrl] }, this.#within())
  }

  async remove(url: string, id: string): Promise<void> {
    await this.#client(url).cluster.memberRemove({ ID: id }, this.#within())
  }

  async moveLeader(leaderUrl: string, toId: string): Promise<void> {
    await this.#client(leaderUrl).maintenance.moveLeader({ targetID: toId }, this.#within())
  }

  async compact(url: string, revision: number): Promise<void> {
    await this.#client(url).kv.compact({ revision, physical: true }, this.#within(MAINTENANCE_TIMEOUT_MS))
  }

  async defragment(url: string): Promise<void> {
    await this.#client(url).maintenance.defragment(this.#within(MAINTENANCE_TIMEOUT_MS))
  }

  async disarmNoSpace(url: string): Promise<void> {
    const { maintenance } = this.#client(url)
    const { alarms } = await maintenance.alarm({ action: 'Get' }, this.#within())
    for (const { memberID } of alarms)
      await maintenance.alarm({ action: 'Deactivate', alarm: 'Nospace', memberID }, this.#within())
  }

  close(): void {
    for (const client of this.#clients.values()) client.close()
  }

  #client(url: string): EtcdClient {
    return this.#clients.getOrInsertComputed(url, () => new EtcdEndpoint(url, this.#access).client)
  }

  #within(timeoutMs = CHANGE_TIMEOUT_MS): { deadline: number } {
    return { deadline: this.#wallNow() + timeoutMs }
  }
}

function toMember({ ID, name, peerURLs, clientURLs, isLearner }: IMember): EtcdMember {
  return { id: ID, name, peerUrl: peerURLs[0] ?? '', clientUrl: clientURLs[0] ?? '', isLearner }
}
