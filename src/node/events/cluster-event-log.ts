import type { ModeRecord } from '../../../coordination/records/mode-record.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { LogEvent, Logger } from '../../../core/ports/logger.ts'
import type { NodeId } from '../../../core/ids.ts'
import { memberLimitWarning } from '../../../core/member-limit.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { ClusterEvent } from '../../schemas/admin/node-status.ts'

const EVENTS_MAX = 100

/** `ModeFollower` logs the mode switches. */
type LoggedEvent = Exclude<ClusterEvent['event'], `mode-${string}`>

/** Events logged only at debug level, because the transport also logs them or they are routine. */
const quiet: ReadonlySet<ClusterEvent['event']> = new Set(['link-up', 'link-down', 'member-state'])

const logEvents: Readonly<Record<LoggedEvent, LogEvent>> = {
  'member-joined': 'member.joined',
  'member-left': 'member.left',
  'member-state': 'member.state-changed',
  'link-up': 'member.link-up',
  'link-down': 'member.link-down',
  'leader-changed': 'leader.changed',
  suspended: 'node.suspended',
  resumed: 'node.resumed',
}

/** Logs cluster events as this node sees them, and keeps the latest for `/cluster/status`. */
export class ClusterEventLog {
  /** The most recent events, oldest first. */
  events: ClusterEvent[] = []
  #members: ReadonlyMap<NodeId, Member> = new Map()
  #isTooLarge = false
  readonly #clock: Pick<Clock, 'wallNow'>
  readonly #logger: Logger

  constructor(clock: Pick<Clock, 'wallNow'>, logger: Logger) {
    this.#clock = clock
    this.#logger = logger
  }

  /** Records the members that joined, left or changed state. Call it on every membership change. */
  membersChanged(members: readonly Member[]): void {
    const before = this.#members
    const now = new Map(members.map(member => [member.nodeId, member]))
    this.#members = now
    for (const [nodeId, { incarnation }] of before) {
      if (now.get(nodeId)?.incarnation === incarnation) continue
      this.add('member-left', nodeId, `incarnation ${incarnation}`)
    }
    for (const [nodeId, { incarnation, state, promotedReplica }] of now) {
      const known = before.get(nodeId)
      if (known?.incarnation !== incarnation) {
        const failover =
          promotedReplica === undefined ? '' : `, failover: replica promoted on ${promotedReplica}`
        this.add('member-joined', nodeId, `incarnation ${incarnation}, ${state}${failover}`)
      } else if (known.state !== state) {
        this.add('member-state', nodeId, `${known.state} → ${state}`)
      }
    }
    const warning = memberLimitWarning(members)
    if (warning !== undefined && !this.#isTooLarge)
      this.#logger.warn(warning, { event: 'member.limit-exceeded' })
    this.#isTooLarge = warning !== undefined
  }

  /** Records the start and end of each mode switch, under the node that received the request if that is known. */
  modeChanged({ current, last }: ModeRecord, before: ModeRecord | undefined): void {
    if (before !== undefined && last !== undefined && last.epoch > before.epoch) {
      const event = last.outcome === 'switched' ? 'mode-switched' : 'mode-switch-aborted'
      const reason = last.reason === undefined ? '' : `: ${last.reason}`
      this.#keep(event, before.current?.requestedBy ?? '', `${last.from} → ${last.to}${reason}`)
    }
    if (current !== undefined && current.startedAtMs !== before?.current?.startedAtMs)
      this.#keep('mode-switching', current.requestedBy, `${current.from} → ${current.to}`)
  }

  add(event: LoggedEvent, nodeId: string, detail: string): void {
    this.#keep(event, nodeId, detail)
    const level = event === 'suspended' ? 'warn' : quiet.has(event) ? 'debug' : 'info'
    this.#logger[level](`${event.replace('-', ' ')}: ${nodeId}`, { event: logEvents[event], detail })
  }

  #keep(event: ClusterEvent['event'], nodeId: string, detail: string): void {
    this.events.push({ atMs: this.#clock.wallNow(), event, nodeId, detail })
    if (this.events.length > EVENTS_MAX) this.events = this.events.slice(-EVENTS_MAX)
  }
}
