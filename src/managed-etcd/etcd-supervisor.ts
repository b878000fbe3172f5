import { coordinationKeys } from '../../coordination/records/keys.ts'
import { pause } from '../../core/backoff.ts'
import { errorMessage } from '../../core/errors.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { votersOf } from '../config/etcd-voters.ts'
import type { NodeConfig } from '../config/schema.ts'
import { systemPorts } from '../system/system-ports.ts'
import { statusOf } from './etcd-status.ts'
import { LocalMember } from './local-member.ts'
import { maintenance, type Maintenance } from './maintenance.ts'
import type { MemberContext } from './member-context.ts'
import { MemberDirectory } from './member-directory.ts'
import { ownVoter } from './operator-commands.ts'
import { checkVoter, untilCertificateValid } from './preflight.ts'
import { hasQuorumWithout, openEtcdAdmin, takeSurvey, type Survey } from './survey.ts'

const HEALTHY_INTERVAL_MS = 3000
const DEGRADED_INTERVAL_MS = 500
/** Shorter problems are a normal part of starting and joining, and are not logged. */
const WARN_AFTER_MS = 8000
const WARN_AGAIN_MS = 300_000
/** Longest delay of a stop, during which the other voters may recover or finish their own shutdown. */
const HANDOVER_MS = 7000

/** Runs a voter's etcd member: surveys the voters periodically, acts on the result, and logs lasting problems. */
export class EtcdSupervisor {
  readonly #context: MemberContext
  readonly #member: LocalMember
  readonly #maintain: Maintenance
  /** The current problems, each with the time at which it is next logged. */
  #problems = new Map<string, number>()
  readonly #stopping = new AbortController()

  /**
   * Waits for a valid certificate, but not for etcd. Rejects if the node is not a voter, or its program, certificate or directory is
   * unusable.
   */
  static async start(config: NodeConfig, logger: Logger): Promise<EtcdSupervisor> {
    const ports = systemPorts(logger.child({ node: config.node.id }))
    const self = ownVoter(config)
    await untilCertificateValid(config, ports)
    await checkVoter(config, ports.clock.wallNow())
    const directory = new MemberDirectory(config)
    await directory.open()
    const admin = await openEtcdAdmin(config, ports.clock)
    const keys = coordinationKeys(config.node.cluster)
    return new EtcdSupervisor({ ...ports, etcd: config.coordination.etcd, keys, self, directory, admin })
  }

  private constructor(context: Omit<MemberContext, 'signal'>) {
    this.#context = { ...context, signal: this.#stopping.signal }
    this.#member = new LocalMember(this.#context)
    this.#maintain = maintenance(this.#context)
    void this.#supervise()
  }

  /** Stops the member within ten seconds. Call it after the broker has stopped, which needs etcd to release its leases. */
  async stop(handoverMs = HANDOVER_MS): Promise<void> {
    const { admin, clock } = this.#context
    this.#stopping.abort()
    await Promise.race([this.#handOver(), pause(clock, handoverMs)])
    await this.#member.close()
    admin.close()
  }

  async #supervise(): Promise<void> {
    const { self, clock } = this.#context
    for (;;) {
      const survey = await this.#survey()
      if (this.#stopping.signal.aborted) return
      const problems = [...statusOf(survey).warnings]
      await this.#member.reconcile(survey).catch((error: unknown) => problems.push(errorMessage(error)))
      const { cluster, healthy } = survey
      if (this.#member.isRunning && cluster?.url === self.clientUrl && cluster.isLeader)
        void this.#maintain(cluster, healthy)
      this.#logProblems(problems)
      await pause(clock, problems.length === 0 ? HEALTHY_INTERVAL_MS : DEGRADED_INTERVAL_MS)
    }
  }

  /** Waits while the quorum depends on this member, and then moves the leadership away from it. */
  async #handOver(): Promise<void> {
    const { admin, self, clock } = this.#context
    while (this.#member.isRunning) {
      const survey = await this.#survey()
      const own = survey.healthy.find(({ url }) => url === self.clientUrl)
      const successor = survey.healthy.find(report => report !== own)
      if (own === undefined || successor === undefined) return
      if (hasQuorumWithout(survey, self)) {
        // If this fails, the others elect a leader.
        if (own.isLeader) await admin.moveLeader(own.url, successor.memberId).catch(() => undefined)
        return
      }
      await pause(clock, DEGRADED_INTERVAL_MS)
    }
  }

  #survey(): Promise<Survey> {
    return takeSurvey(this.#context.admin, votersOf(this.#context.etcd))
  }

  #logProblems(problems: readonly string[]): void {
    const { clock, logger } = this.#context
    const nowMs = clock.now()
    this.#problems = new Map(
      problems.map(problem => [problem, this.#problems.get(problem) ?? nowMs + WARN_AFTER_MS]),
    )
    for (const [problem, dueMs] of this.#problems) {
      if (nowMs < dueMs) continue
      this.#problems.set(problem, nowMs + WARN_AGAIN_MS)
      logger.warn('the managed etcd is degraded', { event: 'etcd.degraded', problem })
    }
  }
}
