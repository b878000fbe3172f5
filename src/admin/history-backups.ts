/**
 * Keeps a node's part of the charts when it crashes. Each node regularly fetches the histories of the workers of the node before it, in
 * the order of their ids, so the cost per node does not depend on the size of the cluster.
 */
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import { configuredIdOf, machineOf, type Member } from '../../core/ports/membership.ts'
import type { StatsHistory } from '../observability/stats-history.ts'
import { POINTS_MAX } from '../observability/stats-range.ts'
import type { HistoryBackup, StatsView } from '../schemas/admin/stats.ts'

const FETCH_INTERVAL_MS = 10_000
const BACKUPS_MAX = 128
/**
 * Has the form of a forwarded admin request. It bypasses the HTTP server, so that an
 * unobserved node never loads the schema compiler.
 */
const REQUEST = Buffer.from(
  JSON.stringify({
    method: 'GET',
    url: '/api/v1/stats/backup',
    caller: { name: 'stats', role: 'viewer', from: '' },
  }),
)

type Range = keyof StatsHistory['ranges']
export type ChartedMember = Pick<Member, 'nodeId' | 'incarnation' | 'machine' | 'promotedReplica'>

export class HistoryBackups {
  /** Carries all other requests between members. */
  readonly requests: MemberRequests
  readonly #stats: StatsHistory
  readonly #members: () => readonly ChartedMember[]
  /** By `processOf`, least recently fetched first. A response is parsed only when it is needed. */
  readonly #backups = new Map<string, { node: string; atMs: number; response: string }>()
  #timer: NodeJS.Timeout | undefined

  constructor(stats: StatsHistory, requests: MemberRequests, members: () => readonly ChartedMember[]) {
    this.#stats = stats
    this.#members = () => members().filter(({ promotedReplica }) => promotedReplica === undefined)
    this.requests = {
      ask: (nodeId, request) => requests.ask(nodeId, request),
      serve: handler =>
        requests.serve(async request => (REQUEST.equals(request) ? this.#encodeOwn() : handler(request))),
    }
  }

  /** Call on only one worker of a node. */
  start(nodeId: string): void {
    this.#timer = setInterval(() => void this.fetch(nodeId, performance.now()), FETCH_INTERVAL_MS).unref()
  }

  close(): void {
    clearInterval(this.#timer)
  }

  /** Updates the backups that node `nodeId` is responsible for. Never rejects. */
  async fetch(nodeId: string, nowMs: number): Promise<void> {
    const keptMs = POINTS_MAX * Math.max(...Object.values(this.#stats.ranges).map(range => range.intervalMs))
    for (const [process, { atMs }] of this.#backups) if (nowMs - atMs >= keptMs) this.#backups.delete(process)
    const members = this.#members()
    const others = members
      .map(machineOf)
      .filter(id => id !== nodeId)
      .sort()
    const node = others.findLast(id => id < nodeId) ?? others.at(-1)
    if (node === undefined) return
    for (const member of members) if (machineOf(member) !== node) this.#backups.delete(processOf(member))
    const fetchOne = async (member: ChartedMember): Promise<void> => {
      const response = new TextDecoder().decode(await this.requests.ask(member.nodeId, REQUEST))
      this.#backups.delete(processOf(member))
      this.#backups.set(processOf(member), { node, atMs: nowMs, response })
    }
    await Promise.allSettled(members.filter(member => machineOf(member) === node).map(fetchOne))
    for (const process of [...this.#backups.keys()].slice(0, -BACKUPS_MAX)) this.#backups.delete(process)
  }

  /** Returns the histories of the processes that have left or whose node is in `unlinked`, extended to the present with zeros. */
  departed(range: Range, unlinked: readonly string[], nowMs: number): HistoryBackup[] {
    const running = new Set(this.#members().map(processOf))
    return [...this.#backups].flatMap(([process, { node, atMs, response }]) => {
      const missed = Math.round((nowMs - atMs) / this.#stats.ranges[range].intervalMs)
      if (missed >= POINTS_MAX || (running.has(process) && !unlinked.includes(node))) return []
      const saved = (JSON.parse(response) as Partial<Record<Range, StatsView['history']>>)[range]
      if (saved === undefined) return []
      const extend = <T>(series: readonly T[], value: T): T[] =>
        [...series, ...Array<T>(missed).fill(value)].slice(-POINTS_MAX)
      const history = {
        received: extend(saved.received, 0),
        sent: extend(saved.sent, 0),
        dropped: extend(saved.dropped, 0),
        connections: extend(saved.connections ?? [], 0),
        propagationMs: extend(saved.propagationMs, null),
      }
      return { process, history }
    })
  }

  /** Selects one backup for each process that has not supplied its own history. `silent` lists the unresponsive nodes and workers. */
  select(offered: readonly HistoryBackup[], unresponsive: readonly string[]): HistoryBackup[] {
    const selected = new Map(offered.map(backup => [backup.process, backup]))
    for (const member of this.#members())
      if (!unresponsive.includes(machineOf(member)) && !unresponsive.includes(configuredIdOf(member)))
        selected.delete(processOf(member))
    return [...selected.values()]
  }

  #encodeOwn(): Uint8Array {
    const ranges = Object.entries(this.#stats.ranges).map(([name, range]) => [name, range.series()])
    return Buffer.from(JSON.stringify(Object.fromEntries(ranges)))
  }
}

function processOf({ nodeId, incarnation }: ChartedMember): string {
  return `${nodeId}/${incarnation}`
}
