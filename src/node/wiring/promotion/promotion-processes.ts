/** Runs promoted replicas in child processes, so that they cannot block the replica host's event loop, fill its heap or crash it. */
import { spawn, type ChildProcess } from 'node:child_process'
import { getHeapStatistics } from 'node:v8'
import { type ErrorCode, GrapevineError } from '../../../../core/errors.ts'
import type { Incarnation } from '../../../../core/ids.ts'
import type { Clock, Timer } from '../../../../core/ports/clock.ts'
import type { HostedReplica } from '../../../../core/ports/replication/store-replication.ts'
import { heapShare } from '../../../config/heap-share.ts'
import type { LogLevelName } from '../../../observability/log-level.ts'
import { logLevelOf } from '../../../observability/logger.ts'
import { onChildExit } from '../../../system/child-exit.ts'
import { remainingHeapFlags } from '../../../system/heap-flags.ts'
import type { HostSettings, Promotion, PromotionPorts } from './promoted-broker.ts'
import { deleteClones } from './replica-preload.ts'
import type { DamageFinding } from '../../../../core/damage-report.ts'

export interface PromoteMessage extends HostSettings {
  /** `suspect` may precede `promote`, and names a replica that is likely to be promoted. It is sent once per outage. */
  readonly type: 'suspect' | 'promote'
  readonly replica: HostedReplica
  /** The wall clock time at which the host's `Clock.now` was 0. */
  readonly clockOriginMs: number
  /** Computed by the host, so that the child need not load the configuration schema. */
  readonly heapShare: number
}

/** IPC messages to the child. A child whose channel closes exits at once. */
export type ToPromotionProcess =
  PromoteMessage | { readonly type: 'stop' } | { readonly type: 'log-level'; readonly level: LogLevelName }

/** IPC messages from the child, which exits after `drained` or `failed`. */
export type FromPromotionProcess =
  | { readonly type: 'progress'; readonly sessionCount: number }
  | { readonly type: 'damage'; readonly finding: DamageFinding }
  | { readonly type: 'drained'; readonly incarnation: Incarnation }
  | { readonly type: 'failed'; readonly code: ErrorCode | undefined; readonly message: string }

/** A spare child, started in advance by `prepare`, is killed this long after the last call of `prepare`. */
const SPARE_MS = 30_000
const STOP_GRACE_MS = 5000
const STDERR = 2

type ProcessPorts = Pick<PromotionPorts, 'clock' | 'logger' | 'damage'>

export class PromotionProcesses {
  readonly #command: readonly string[]
  readonly #host: HostSettings
  readonly #ports: ProcessPorts
  #spare: PromotionProcess | undefined
  #spareTimeout: Timer | undefined
  /** The replica that the spare was last told about. */
  #suspected: HostedReplica | undefined

  /** `command`: the Node.js executable, followed by the arguments that make it run `servePromotion`. */
  constructor(command: readonly string[], host: HostSettings, ports: ProcessPorts) {
    this.#command = command
    this.#host = host
    this.#ports = ports
  }

  /** Starts a child for a failover that may begin soon, because loading the modules and sessions takes seconds. */
  prepare(replica: HostedReplica): void {
    this.#spareTimeout?.cancel()
    const last = this.#spare && this.#suspected
    this.#spare ??= this.#startSpare()
    if (last?.nodeId !== replica.nodeId || last.heardMs !== replica.heardMs)
      this.#spare.send(this.#message('suspect', replica))
    this.#suspected = replica
    this.#spareTimeout = this.#ports.clock.schedule(SPARE_MS, () => this.dismissSpare())
  }

  promote(replica: HostedReplica): Promotion {
    const { logger } = this.#ports
    const child =
      this.#spare?.isRunning === true ? this.#spare : new PromotionProcess(this.#command, this.#ports)
    this.#spare = undefined
    const unwatch = logLevelOf(logger)?.watch(level => child.send({ type: 'log-level', level }))
    void child.ended.then(unwatch, unwatch)
    child.send(this.#message('promote', replica))
    logger.info('the promoted replica runs in a child process', {
      event: 'failover.process-started',
      standsInFor: replica.nodeId,
      pid: child.pid,
    })
    return child
  }

  #startSpare(): PromotionProcess {
    const child = new PromotionProcess(this.#command, this.#ports)
    const cleanUp = (): Promise<void> => deleteClones(this.#host.config, child.pid ?? 0)
    void child.ended.then(cleanUp, cleanUp)
    return child
  }

  #message(type: PromoteMessage['type'], replica: HostedReplica): PromoteMessage {
    return {
      type,
      ...this.#host,
      replica,
      clockOriginMs: this.#ports.clock.wallNow() - this.#ports.clock.now(),
      heapShare: heapShare(this.#host.config),
    }
  }

  dismissSpare(): void {
    this.#spareTimeout?.cancel()
    this.#spare?.kill()
    this.#spare = undefined
  }
}

class PromotionProcess implements Promotion {
  sessionCount = 0
  isRunning = true
  readonly ended: Promise<Incarnation>
  readonly #child: ChildProcess
  readonly #clock: Clock

  constructor([executable = '', ...args]: readonly string[], { clock, damage }: ProcessPorts) {
    const flags = remainingHeapFlags(getHeapStatistics().used_heap_size)
    // In its own process group, so that Ctrl-C reaches only the host, whose drain waits for the failover.
    const child = spawn(executable, [...flags, ...args], {
      detached: true,
      stdio: ['ignore', STDERR, STDERR, 'ipc'],
      serialization: 'advanced',
    })
    this.#child = child
    this.#clock = clock
    let result: FromPromotionProcess | undefined
    child.on('message', (message: FromPromotionProcess) => {
      if (message.type === 'progress') this.sessionCount = message.sessionCount
      else if (message.type === 'damage') damage.add(message.finding)
      else result = message
    })
    this.ended = new Promise((resolve, reject) => {
      const end = (how: string): void => {
        this.isRunning = false
        if (result?.type === 'drained') resolve(result.incarnation)
        else if (result?.type !== 'failed') reject(new Error(`the process of the promoted replica ${how}`))
        else if (result.code === undefined) reject(new Error(result.message))
        else reject(new GrapevineError(result.code, result.message))
      }
      // The exit can be reported before the last message has been read, so wait for the IPC channel to close.
      onChildExit(child, how => {
        if (child.connected && child.pid !== undefined) child.once('disconnect', () => end(how))
        else end(how)
      })
    })
    // A spare process has no caller awaiting `ended`, so its rejection must be handled here.
    this.ended.catch(() => undefined)
  }

  get pid(): number | undefined {
    return this.#child.pid
  }

  /** Sends an IPC message to the child. Errors are ignored, because `ended` reports a child that has exited. */
  send(message: ToPromotionProcess): void {
    if (this.#child.connected) this.#child.send(message, () => undefined)
  }

  stop(): void {
    this.send({ type: 'stop' })
    this.#clock.schedule(STOP_GRACE_MS, () => this.kill())
  }

  kill(): void {
    if (this.isRunning) this.#child.kill('SIGKILL')
  }
}
