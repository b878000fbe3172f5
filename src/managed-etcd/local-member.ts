import { randomUUID } from 'node:crypto'
import type { MemberReport } from '../../coordination/etcd/etcd-admin.ts'
import { faultReason } from '../../coordination/etcd/etcd-faults.ts'
import { Backoff } from '../../core/backoff.ts'
import {
  anyPeerAddress,
  etcdCommand,
  EtcdProcess,
  unknownEntryRemedy,
  type Bootstrap,
} from './etcd-process.ts'
import { programVersion } from './etcd-program.ts'
import { hexId } from './etcd-status.ts'
import { ForcedRecovery } from './forced-recovery.ts'
import type { MemberContext } from './member-context.ts'
import type { MemberIdentity, MemberRequest } from './member-directory.ts'
import { refusalOf } from './operator-commands.ts'
import { isMemberOf, isResponding, majorityOf, votingMembers, type Survey } from './survey.ts'
import { joinConflict, resumeConflict } from './version-check.ts'
import { assertPortsFree } from './voter-ports.ts'

const RESTART_DELAY_FIRST_MS = 500
const RESTART_DELAY_MAX_MS = 30_000
/** After `init --force`, the time in which a cluster that another voter founded at the same moment becomes visible. */
const RIVAL_WAIT_MS = 6000

/**
 * This voter's etcd member. Each call of `reconcile` takes one step towards a running, voting member, and a crash between any two steps
 * is harmless.
 *
 * Invariants: only an operator's request creates a cluster or discards the data of another cluster. A member id is never resumed without
 * its data, which records its Raft votes. A program whose version does not suit the cluster changes neither the membership nor the data.
 */
export class LocalMember {
  readonly #context: MemberContext
  readonly #backoff: Backoff
  readonly #recovery: ForcedRecovery
  #process: EtcdProcess | undefined
  #nextStartMs = -Infinity
  /** Since when every survey has preferred this member's cluster. */
  #preferredSinceMs = Infinity
  /** The request that is founding a cluster. It is repeated if etcd exits before it has created its data. */
  #founding: MemberRequest | undefined
  #isClosed = false

  constructor(context: MemberContext) {
    this.#context = context
    this.#recovery = new ForcedRecovery(context, () => this.#stop())
    this.#backoff = new Backoff(context.clock, context.random, RESTART_DELAY_FIRST_MS, RESTART_DELAY_MAX_MS)
  }

  get isRunning(): boolean {
    return this.#process !== undefined
  }

  /** Rejects with the reason why the step is not possible at present. */
  async reconcile(survey: Survey): Promise<void> {
    const { directory, self, clock } = this.#context
    const isPreferred = survey.healthy.some(({ url }) => url === self.clientUrl)
    this.#preferredSinceMs = isPreferred ? Math.min(this.#preferredSinceMs, clock.now()) : Infinity
    if (directory.hasRecoveredData) await directory.installRecoveredData()
    await this.#recovery.contribute(survey)
    const request = await directory.readRequest()
    if (request !== undefined) return this.#carryOut(request, survey)
    if (directory.hasData) this.#founding = undefined
    const identity = await directory.readIdentity()
    if (directory.hasData && isSuperseded(identity, survey)) {
      // Otherwise enough of such members could revive their cluster beside the one in use.
      await this.#stop()
      throw new Error(
        `the etcd data of ${self.nodeId} belongs to a different cluster than the one in use; run "grapevine etcd join --force" on this node`,
      )
    }
    if (this.isRunning) return this.#completeJoin(identity, survey)
    if (clock.now() < this.#nextStartMs) return
    if (this.#founding !== undefined) return this.#carryOut(this.#founding, survey)
    if (directory.hasData && !this.#hasLostMembership(identity, survey)) await this.#resume(identity, survey)
    else if (survey.cluster !== undefined) await this.#join(survey.cluster, survey)
  }

  /** Stops etcd for good, without changing the membership. */
  close(): Promise<void> {
    this.#isClosed = true
    return this.#stop()
  }

  async #carryOut(request: MemberRequest, survey: Survey): Promise<void> {
    const { directory, etcd, self, logger } = this.#context
    if (!this.isRunning) await assertPortsFree(self)
    const version = await programVersion(etcd)
    this.#founding = undefined
    // The command has checked this too, but possibly long ago.
    const reason = await refusalOf(request, survey, this.#context)
    if (reason !== undefined) {
      logger.warn('ignored a grapevine etcd command', { event: 'etcd.request-ignored', request, reason })
      return directory.saveRequest(undefined)
    }
    logger.info('carrying out a grapevine etcd command', { event: 'etcd.request-accepted', request })
    await this.#stop()
    this.#nextStartMs = -Infinity
    if (request === 'init --force') {
      await this.#recovery.prepareCluster()
      return directory.saveRequest(undefined)
    }
    await directory.saveRequest(undefined)
    await directory.setDataAside()
    await directory.saveIdentity({ isForced: request === 'init --force --empty' })
    if (request === 'join --force') return
    this.#founding = request
    await directory.createData()
    this.#start(version, { peers: [{ name: self.nodeId, peerUrl: self.peerUrl }], token: randomUUID() })
  }

  async #resume(identity: MemberIdentity, survey: Survey): Promise<void> {
    const { etcd, self } = this.#context
    await assertPortsFree(self)
    const version = await programVersion(etcd)
    const conflict = await resumeConflict(this.#context, version, survey, identity)
    if (conflict !== undefined) return this.#refuseVersion(conflict)
    this.#start(version, { peers: [{ name: self.nodeId, peerUrl: self.peerUrl }] })
  }

  #refuseVersion(reason: string): void {
    const { clock, logger } = this.#context
    this.#nextStartMs = clock.now() + this.#backoff.next()
    logger.error('the etcd member is not started until its program has a suitable version', {
      event: 'etcd.version-refused',
      reason,
    })
  }

  /** True if the data's own cluster lists no such voter: it was removed or replaced, has a new address, or never finished joining. */
  #hasLostMembership({ clusterId, memberId }: MemberIdentity, { cluster }: Survey): boolean {
    if (cluster === undefined || cluster.clusterId !== clusterId) return false
    return !votingMembers(cluster).some(
      ({ id, peerUrl }) => id === memberId && peerUrl === this.#context.self.peerUrl,
    )
  }

  /** Replaces this node's former member, if there is one, with a learner. */
  async #join({ url, clusterId, members }: MemberReport, survey: Survey): Promise<void> {
    const { admin, directory, etcd, self, logger } = this.#context
    await assertPortsFree(self)
    const version = await programVersion(etcd)
    const conflict = await joinConflict(this.#context, version, survey)
    if (conflict !== undefined) return this.#refuseVersion(conflict)
    for (const former of members.filter(member => isMemberOf(self, member))) {
      if (isResponding(survey, former))
        throw new Error(
          `the etcd member ${former.name} is already running at ${former.clientUrl}; each node needs its own node.id`,
        )
      await admin.remove(url, former.id).catch(postponed)
      logger.info('removed the former etcd member of this node', {
        event: 'etcd.member-removed',
        memberId: hexId(former),
      })
    }
    await directory.setDataAside()
    const added = await admin.addLearner(url, self.peerUrl).catch(postponed)
    await directory.saveIdentity({ clusterId, memberId: added.id })
    const peers = added.members.map(({ id, name, peerUrl }) => ({
      name: id === added.id ? self.nodeId : name || id,
      peerUrl,
    }))
    await directory.createData()
    this.#start(version, { peers })
  }

  /** Promotes the running member if it is a learner, and opens a new cluster to the brokers once enough voters have joined. */
  async #completeJoin(identity: MemberIdentity, survey: Survey): Promise<void> {
    const { admin, self, clock, logger } = this.#context
    const { reports, voters } = survey
    const own = reports.find(({ url }) => url === self.clientUrl)
    if (own === undefined) {
      const peer = reports.find(({ clusterId }) => clusterId === identity.clusterId)
      const member = peer?.members.find(({ id }) => id === identity.memberId)
      if (peer === undefined || member?.isLearner !== true)
        return this.#hasLostMembership(identity, survey) ? this.#stop() : undefined
      if (member.name === '') return
      await admin.promote(peer.url, member.id).catch(postponed)
      return logger.info('this node is now an etcd voter', {
        event: 'etcd.member-promoted',
        memberId: hexId(member),
      })
    }
    this.#backoff.reset()
    await this.#recordMember(identity, own)
    // A member can regain its quorum at a new address, through the connections that it opens itself.
    if (own.members.some(({ id, peerUrl }) => id === own.memberId && peerUrl !== self.peerUrl))
      await admin.updatePeerUrl(own.url, own.memberId, self.peerUrl)
    const hasMajority = votingMembers(own).length >= majorityOf(voters.length)
    const mayRunAlone = identity.isForced === true && clock.now() - this.#preferredSinceMs >= RIVAL_WAIT_MS
    if (!own.isFormed && (hasMajority || mayRunAlone)) await admin.markFormed(own.url)
  }

  /** Notes on disk what a later start must know about the member that is now serving. */
  async #recordMember(identity: MemberIdentity, { clusterId, memberId }: MemberReport): Promise<void> {
    const { admin, directory, self } = this.#context
    await directory.markDataUsed()
    const versions = await admin.versions(self.peerUrl).catch(() => undefined)
    const clusterVersion = versions?.clusterVersion ?? identity.clusterVersion
    if (identity.memberId !== memberId || identity.clusterVersion !== clusterVersion)
      await directory.saveIdentity({ ...identity, clusterId, memberId, clusterVersion })
  }

  #start(version: string, bootstrap: Bootstrap): void {
    if (this.#isClosed) return
    const { etcd, self, directory, clock, logger } = this.#context
    const command = etcdCommand(etcd, self, directory.dataPath, bootstrap, anyPeerAddress(version))
    const started = new EtcdProcess(command, clock, logger)
    this.#process = started
    logger.info('started the etcd member', { event: 'etcd.member-started', etcdPid: started.pid })
    void started.exited.then(reason => {
      if (this.#process !== started) return
      this.#process = undefined
      this.#nextStartMs = clock.now() + this.#backoff.next()
      const remedy =
        unknownEntryRemedy(reason) ??
        'if its data is corrupt or outdated, run "grapevine etcd join --force" on this node'
      logger.error(`the etcd member exited and will be restarted; ${remedy}`, {
        event: 'etcd.member-exited',
        reason,
      })
    })
  }

  async #stop(): Promise<void> {
    const running = this.#process
    this.#process = undefined
    await running?.stop()
  }
}

/** True if brokers use another cluster, and cannot be using the one that this data belongs to. */
function isSuperseded({ clusterId }: MemberIdentity, { reports }: Survey): boolean {
  const inUse = reports.filter(({ isFormed }) => isFormed)
  return clusterId !== undefined && inUse.length > 0 && inUse.every(report => report.clusterId !== clusterId)
}

function postponed(error: unknown): never {
  throw new Error(
    `etcd has postponed the join (${faultReason(error)}). It admits one voter at a time, and none while a member is down; ` +
      'remove a member that is permanently lost with "grapevine etcd remove NODE"',
  )
}
