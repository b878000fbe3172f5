import type { AdminServerOptions } from '../../src/admin/admin-server.ts'
import { Callers, type AdminTokens } from '../../src/admin/callers.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import type { BanControl } from '../../core/ports/operator/bans.ts'
import { connectorQueue } from '../../core/queues/connector-queue.ts'
import type { QueueControl, QueueStatus } from '../../core/ports/queues.ts'
import type {
  EtcdLoad,
  ModeAnswer,
  ModeStatus,
  SubscriptionMode,
  SwitchCheck,
} from '../../core/ports/subscription-mode.ts'
import type { LeaderCensus, LocalSession } from '../../core/ports/operator/node-control.ts'
import type {
  DrainAnswer,
  DrainOptions,
  DrainStatus,
  LeaderDutyCounts,
  LeaderStatus,
  NodeControl,
  SessionDetails,
  SessionQuery,
} from '../../src/schemas/admin/node-control.ts'
import type {
  ExplainQuery,
  Explanation,
  GroupChoice,
  FilterHolder,
  RoutesQuery,
  RouteTable,
  RoutingControl,
} from '../../src/schemas/admin/routing-control.ts'
import type { FinishedSpan, TraceControl, TracePage, TraceRequest } from '../../core/ports/tracing.ts'
import { topicFilterFault, topicNameFault } from '../../core/topic.ts'
import type { ReadinessCheck } from '../../core/ports/operator/node-status.ts'
import { reportOf } from '../../src/health/health-report.ts'
import type { HealthReport } from '../../src/schemas/admin/health.ts'
import type { ClusterStatus, NodeStatusSource } from '../../src/schemas/admin/node-status.ts'
import { parseProxyHeader } from '../../src/listeners/proxy-header.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { MqttHarness } from '../mqtt/support/mqtt-harness.ts'
import { sources } from '../../src/mqtt/publish-origin.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import type { Page } from '../../core/ports/operator/page.ts'
import type {
  MessageControl,
  OperatorMessage,
  PublishOutcome,
  RetainedMessage,
  RetainedQuery,
  WholeRetained,
} from '../../src/schemas/admin/message-control.ts'

export class FakeNode implements NodeStatusSource {
  checks: ReadinessCheck[] = [{ name: 'mesh', ok: true, detail: '2 of 2 links up' }]
  published = 0

  readiness(): readonly ReadinessCheck[] {
    return this.checks
  }

  healthReport(): HealthReport {
    return reportOf(this.clusterStatus(), this.readiness())
  }

  clusterStatus(): ClusterStatus {
    return {
      cluster: 'test',
      nodeId: 'node-0',
      coordination: 'etcd',
      suspended: false,
      leader: undefined,
      members: [],
      local: { connections: 1, sessions: 2, queued: 5, subscriptions: 3, filters: 4 },
      events: [{ atMs: 5, event: 'member-joined', nodeId: 'node-1', detail: 'incarnation 7' }],
    }
  }

  metrics() {
    return [
      { name: 'published_total', type: 'counter' as const, help: 'Messages.', read: () => this.published },
      { name: 'sessions', type: 'gauge' as const, help: 'Sessions.', read: () => -this.published },
    ]
  }
}

/** Holds one retained message. Records each publish and returns `outcome` for it. */
export class FakeMessages implements MessageControl {
  readonly published: OperatorMessage[] = []
  outcome: PublishOutcome = 'accepted'
  payload: Uint8Array | undefined = Buffer.from('on')
  readonly #lamp: RetainedMessage = {
    topic: 'site/lamp',
    qos: 1,
    bytes: 2,
    publishedAtMs: 1000,
    expiresAtMs: undefined,
  }

  publish(message: OperatorMessage): Promise<PublishOutcome> {
    const { ingress } = new MqttHarness().broker
    const refusal = ingress.validate({ source: sources.admin }, brokerMessage(message.topic, '', 0, false))
    if (refusal !== undefined) return Promise.resolve({ topicFault: refusal.detail })
    this.published.push(message)
    return Promise.resolve(this.outcome)
  }

  retained({ filter, text }: RetainedQuery): Page<RetainedMessage> {
    return { items: filter === '#' && this.#lamp.topic.includes(text) ? [this.#lamp] : [], next: 'page-2' }
  }

  moreRetained(next: string): Page<RetainedMessage> | undefined {
    return next === 'page-2' ? { items: [], next: undefined } : undefined
  }

  retainedAt(topic: string): Promise<WholeRetained | undefined> {
    return Promise.resolve(topic === this.#lamp.topic ? { ...this.#lamp, payload: this.payload } : undefined)
  }
}

const noTopics = { topics: [], hasMore: false, hasSkipped: false }

const noBans: BanControl = {
  bans: () => [],
  expiryAfter: seconds => Date.now() + seconds * 1000,
  ban: () => Promise.resolve(true),
  lift: () => Promise.resolve(false),
  kick: () => Promise.resolve(),
}

export const census: LeaderCensus = {
  sessionsOfNode: new Map([
    ['node-1', 7],
    ['node-0', 1_000_000],
  ]),
  countedAtMs: 1000,
  store: {
    sizeBytes: 3 * 2 ** 20,
    sizeInUseBytes: 2 ** 20,
    quotaBytes: undefined,
    alarm: 'NOSPACE',
    version: '3.5',
  },
  dead: [{ nodeId: 'node-7', incarnation: 70, atMs: 500 }],
}

export const idle: DrainStatus = {
  state: 'idle',
  sinceMs: undefined,
  ratePerSecond: undefined,
  connections: 3,
  sessions: 2,
  targets: ['node-1'],
  clientsAsked: 0,
  sessionsMoved: 0,
  offersRefused: 0,
  messagesForMembers: 0,
  messagesForGone: 0,
  waitingFor: undefined,
}

export const duties: LeaderDutyCounts = {
  bucketsRead: 4096,
  sessionsEnded: 5,
  willsPublished: 2,
  willsLeftOut: 0,
  keysDeleted: 9,
  compactions: 1,
  compactionsFailed: 0,
}

export function localSession(clientId: string): LocalSession {
  return {
    clientId,
    connected: true,
    remote: '10.0.0.9:4711',
    limited: false,
    subscriptions: 2,
    queued: 5,
    inflight: 1,
    dropped: 0,
    expiryIntervalSeconds: 600,
    disconnectedAtMs: undefined,
  }
}

/** Returns preset results, and records session queries, drains, forgotten nodes and mode changes. */
export class FakeControl implements NodeControl {
  readonly clients: NodeControl['clients'] = {
    subscribers: () => ({ items: [], next: undefined }),
    moreSubscribers: () => undefined,
    release: () => Promise.resolve('no-session'),
    remove: () => Promise.resolve('no-session'),
    subscribe: () => Promise.resolve('no-session'),
  }
  readonly queries: SessionQuery[] = []
  readonly lookedUp: string[] = []
  readonly drains: DrainOptions[] = []
  answer: DrainAnswer = {
    isStarted: true,
    status: { ...idle, state: 'draining', sinceMs: 7, ratePerSecond: 50 },
  }
  fault: Error | undefined

  /** The result of `census()`. Undefined means that this node is not the leader. */
  found: LeaderCensus | undefined

  leader(): LeaderStatus {
    const previous = [{ leader: 'node-0', term: 3, sinceMs: 10, untilMs: 20 }]
    return { leader: undefined, term: undefined, sinceMs: undefined, previous }
  }

  leaderDuties(): LeaderDutyCounts {
    return duties
  }

  census(): LeaderCensus | undefined {
    return this.found
  }

  sessions(query: SessionQuery): Page<LocalSession> {
    this.queries.push(query)
    return { items: [localSession('one')], next: 'page-2' }
  }

  sortedSessions() {
    return Promise.resolve({ sessions: [localSession('one')], total: 1, offset: 0 })
  }

  moreSessions(next: string): Page<LocalSession> | undefined {
    return next === 'page-2' ? { items: [], next: undefined } : undefined
  }

  session(clientId: string): Promise<SessionDetails> {
    this.lookedUp.push(clientId)
    if (this.fault !== undefined) return Promise.reject(this.fault)
    return Promise.resolve({
      clientId,
      local: undefined,
      owner: {
        nodeId: 'node-1',
        incarnation: 9,
        isLive: true,
        adminUrl: 'http://node-1:8080',
        token: { epoch: 1, revision: 12 },
        how: 'moved',
        from: 'node-0',
        sinceMs: 1000,
        expiryIntervalSeconds: 600,
        recordBytes: 150,
      },
    })
  }

  drain(options: DrainOptions): DrainAnswer {
    this.drains.push(options)
    return this.answer
  }

  cancelDrain(): DrainStatus {
    return idle
  }

  drainStatus(): DrainStatus {
    return idle
  }

  readonly forgotten: string[] = []

  /** Knows four nodes: "gone" is offline, "live" is a member, "moved" is retired, "copied" has an in-sync replica. Records only "gone". */
  forgetNode(
    nodeId: string,
    isForced = false,
  ): Promise<'forgotten' | 'over' | 'member' | 'goes-on' | 'unknown'> {
    if (nodeId === 'moved') return Promise.resolve('over')
    if (nodeId === 'copied' && !isForced) return Promise.resolve('goes-on')
    if (nodeId === 'copied') return Promise.resolve('forgotten')
    if (nodeId !== 'gone') return Promise.resolve(nodeId === 'live' ? 'member' : 'unknown')
    this.forgotten.push(nodeId)
    return Promise.resolve('forgotten')
  }

  /** The requested subscription modes, in order. */
  readonly modes: SubscriptionMode[] = []
  modeStatus: ModeStatus = { mode: 'gossip', epoch: 1, current: undefined, last: undefined }
  modeAnswer: ModeAnswer = { isAccepted: true, isChange: true, epoch: 2 }
  switchCheck: SwitchCheck = {
    store: {
      sizeBytes: 2 ** 21,
      sizeInUseBytes: 2 ** 20,
      quotaBytes: 100 * 2 ** 20,
      quotaSource: 'configured',
      alarm: undefined,
      version: '3.5.0',
    },
    refusal: undefined,
  }
  etcdLoad: EtcdLoad = {
    windowMs: 60_000,
    snapshotBytes: 2 ** 21,
    historyBytes: 2 ** 23,
    writesPerSecond: 12,
    logWritesPerSecond: 10,
  }

  checkMode(): Promise<SwitchCheck> {
    return Promise.resolve(this.switchCheck)
  }

  etcdModeLoad(): EtcdLoad {
    return this.etcdLoad
  }

  mode(): ModeStatus {
    return this.modeStatus
  }

  setMode(to: SubscriptionMode): Promise<ModeAnswer> {
    this.modes.push(to)
    return Promise.resolve(this.modeAnswer)
  }
}

/** Returns fixed routing data, and records the queries passed to `explain`. */
export class FakeRouting implements RoutingControl {
  readonly asked: ExplainQuery[] = []
  groups: GroupChoice[] = [
    {
      group: 'g',
      filter: 'a/b',
      members: [{ nodeId: 'node-1', members: 2, connected: true, live: false }],
      chosenNode: null,
      chosenClient: null,
      clientHere: null,
      because: 'drawn',
    },
  ]

  topicFault(topic: string): string | undefined {
    return topicNameFault(topic, 128)
  }

  filterFault(filter: string): string | undefined {
    return topicFilterFault(filter, 128)
  }

  recipients(query: ExplainQuery): Explanation['local'] {
    return this.explain(query).local
  }

  refusingGroups(): [] {
    return []
  }

  allowsPublisher(): boolean {
    return true
  }

  sizeFault(): undefined {
    return undefined
  }

  explain(query: ExplainQuery): Explanation {
    this.asked.push(query)
    return {
      topic: query.topic,
      qos: query.qos,
      local: {
        clients: [
          {
            clientId: 'near',
            filters: ['a/+'],
            qos: query.qos,
            noLocal: true,
            skipped: true,
            denied: false,
          },
        ],
        total: 101,
      },
      nodes: {
        list: [
          {
            nodeId: 'node-1',
            incarnation: null,
            sequence: null,
            known: true,
            presence: 'away',
            linkUp: false,
            waiting: 3,
            outboxMessages: 2,
            outboxBytes: 512,
            throughOutbox: true,
            reasons: [
              { kind: 'pattern', filter: 'a/#' },
              { kind: 'exact', falsePositiveRate: 0.0031 },
            ],
            reasonsLeftOut: 0,
          },
        ],
        total: 1,
      },
      groups: {
        list: this.groups,
        total: this.groups.length,
      },
      nodesLeftOut: 4,
      retained: { bytes: 7, qos: 1, expiresAtMs: null },
      waitsFor: ['the outbox'],
    }
  }

  routes({ node: nodeId, offset, limit }: RoutesQuery): RouteTable {
    const all = ['a/+', 'b/+', 'c/+'].map(filter => ({
      nodeId: nodeId ?? 'node-1',
      group: null,
      filter,
      members: 1,
    }))
    const table = {
      bits: 15,
      setPositions: 8192,
      load: 0.25,
      estimatedFilters: 1300,
      falsePositiveRate: 0.00006,
    }
    const node = { incarnation: 7, sequence: 12, known: true, member: true, patterns: 3 }
    return {
      nodes: [{ ...node, nodeId: 'node-1', self: false, exactFilters: 1299, table }],
      patterns: { list: all.slice(offset, offset + limit), offset, total: 3 },
    }
  }

  holders(filter: string): readonly FilterHolder[] {
    return filter === 'a/b'
      ? [{ nodeId: 'node-1', self: false, members: 1, certain: false, falsePositiveRate: 0.0031 }]
      : []
  }
}

const publish: FinishedSpan = {
  traceId: '0af7651916cd43dd8448eb211c80319c',
  spanId: 'b7ad6b7169203331',
  parentSpanId: undefined,
  name: 'publish',
  nodeId: 'node-0',
  startMs: 1000,
  endMs: 1002.5,
  attributes: { 'messaging.destination.name': 'a/b', 'messaging.mqtt.qos': 1, 'messaging.client.id': 'pub' },
  events: [
    { name: 'delivered', atMs: 1000.1, attributes: { clients: 2, names: 'one, two' } },
    { name: 'acknowledged', atMs: 1002.5, attributes: {} },
  ],
  isComplete: true,
}

/** Returns a fixed trace of one message across two nodes. */
export class FakeTracing implements TraceControl {
  readonly started: TraceRequest[] = []
  readonly stopped: string[] = []
  spans: readonly FinishedSpan[] = [
    publish,
    {
      ...publish,
      spanId: '00f067aa0ba902b7',
      parentSpanId: publish.spanId,
      name: 'forward',
      startMs: 1000.2,
      endMs: 1002.25,
      attributes: { 'grapevine.peer': 'node-1' },
      events: [
        { name: 'sent', atMs: 1000.25, attributes: {} },
        { name: 'accepted', atMs: 1002.25, attributes: {} },
      ],
    },
    {
      ...publish,
      spanId: '53995c3f42cd8ad8',
      parentSpanId: '00f067aa0ba902b7',
      name: 'receive',
      nodeId: 'node-1',
      startMs: 1001,
      endMs: 1002,
      attributes: { 'grapevine.peer': 'node-0' },
      events: [{ name: 'delivered', atMs: 1001.5, attributes: { clients: 0 } }],
      isComplete: false,
    },
  ]

  start(request: TraceRequest): string | undefined {
    this.started.push(request)
    return request.count === 999 ? undefined : 'one'
  }

  read(name: string, from: number): TracePage | undefined {
    const whole = { dropped: 0, unresponsive: [], outdated: [] }
    if (name === 'x') return { spans: [], next: 0, isOver: true, ...whole }
    if (name !== 'one' || this.stopped.includes(name)) return undefined
    return { spans: this.spans.slice(from), next: this.spans.length, isOver: false, ...whole }
  }

  stop(name: string): boolean {
    this.stopped.push(name)
    return name === 'one'
  }
}

/** Connects the admin servers of several members within this process. */
export class FakeMembers {
  readonly #answers = new Map<string, (question: Uint8Array) => Promise<Uint8Array>>()

  of(nodeId: string): MemberRequests {
    return {
      serve: answer => void this.#answers.set(nodeId, answer),
      ask: (other, question) => {
        const answer = this.#answers.get(other)
        return answer === undefined
          ? Promise.reject(new GrapevineError('MEMBER_SILENT', `${other} did not answer`))
          : answer(question)
      },
    }
  }
}

const emptyQueue: QueueStatus = {
  name: 'x',
  nodeId: 'node-0',
  oldestMs: undefined,
  messages: 0,
  bytes: 0,
  isRouted: true,
  revision: 0,
  inflight: 0,
  again: 0,
  parked: 0,
  consumers: [],
  done: 0,
  refused: 0,
  deadLetters: 0,
  dropped: 0,
  expired: 0,
}

const connector = { name: 'x', type: 'http', filters: [], partitions: 1, maxBytes: 1024, timeoutMs: 1000 }

const noQueues: QueueControl = {
  isLoaded: true,
  declared: () => [{ ...connectorQueue(connector), id: 'id' }],
  here: () => [emptyQueue],
  bytesMaxOf: () => connector.maxBytes,
  declare: () => Promise.resolve('full'),
  update: () => Promise.resolve('unknown'),
  resize: () => Promise.resolve('unknown'),
  delete: () => Promise.resolve(false),
  look: () => [],
  countCauses: () => Promise.resolve({ examined: 0, causes: [] }),
  purge: () => Promise.resolve([]),
  republish: () => Promise.resolve(0),
  redrive: () => Promise.resolve({ redriven: 0, remaining: 0 }),
}

/** Returns options for an admin server on a free port, backed by a fake node. `given` overrides any of the options. */
export function adminOptions(given: Partial<AdminServerOptions> & AdminTokens = {}): AdminServerOptions {
  const fakes: Partial<AdminServerOptions> = {
    host: '127.0.0.1',
    port: 0,
    callers: new Callers(given, given.users?.tenants),
    source: new FakeNode(),
    control: new FakeControl(),
    rebalancing: {
      load: () => ({ connected: 0, offline: 0, workers: ['node-0'] }),
      step: () => Promise.resolve({ refusal: 'target-not-ready' }),
    },
    routing: new FakeRouting(),
    tracing: new FakeTracing(),
    topics: { live: () => noTopics, retained: () => noTopics },
    messages: new FakeMessages(),
    history: { historyOf: () => [], refusals: () => [] },
    lossRecords: { find: () => [], completeSinceMs: undefined },
    members: () => [],
    others: new FakeMembers().of('node-0'),
    reload: () => Promise.resolve({ disconnected: 0 }),
    recovery: { backup: () => Promise.reject(new Error('no store')), fence: () => Promise.resolve([]) },
    bans: noBans,
    queues: noQueues,
    connectors: {
      here: () => [],
      apply: () => Promise.resolve({ refusal: 'full', message: 'too many' }),
      test: () => Promise.resolve(undefined),
      resync: () => 0,
      cancel: () => Promise.resolve(undefined),
    },
    logger: silentLogger,
    parseProxyHeader,
  }
  // A feature needs a fake only in the tests that request its routes.
  return { ...fakes, ...given } as AdminServerOptions
}
