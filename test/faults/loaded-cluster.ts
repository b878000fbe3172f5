import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import { deliveryViolations, payloadOf } from '../durability/delivery-checker.ts'
import { LoadPublisher } from '../durability/load-publisher.ts'
import { LoadSubscriber } from '../durability/load-subscriber.ts'
import { ClusterLab, type LabOptions } from './cluster-lab.ts'
import { groupViolations } from './group-checker.ts'

export const LEASE_TTL_MS = 3000

/** Pass as `config` to replace this file's lease timing and its fsync of every write with the product's defaults. */
export const DEFAULT_SETTINGS = { coordination: {}, storage: {} }

const coordination = { leaseTtlMs: LEASE_TTL_MS, renewIntervalMs: 600, leaseMarginMs: 500 }

/**
 * Three brokers under load, each with a QoS 1 publisher, a QoS 2 publisher and a subscriber to everything, all with
 * persistent sessions. `assertDeliveries` checks deliveries against acknowledgements.
 */
export class LoadedCluster {
  readonly lab: ClusterLab
  readonly nodeIds = ['n0', 'n1', 'n2'] as const
  /** Node `i` has publishers `2i` (QoS 1) and `2i + 1` (QoS 2). */
  readonly publishers: readonly LoadPublisher[]
  readonly subscribers: readonly LoadSubscriber[]
  /** Members of the shared subscription, one per node after `formGroup`. */
  #members: readonly LoadSubscriber[] = []
  /** Entry `i` is the id of the node to which `connectAll` last connected subscriber `i` and group member `i`. */
  #places: readonly string[] = []
  readonly #inDoubt = new Set<string>()
  #pacer: NodeJS.Timeout | undefined

  private constructor(lab: ClusterLab) {
    this.lab = lab
    this.publishers = this.nodeIds.flatMap((_, i) => [
      new LoadPublisher({ name: `p1-${i}`, topic: `load/${i}/1`, qos: 1, version: 4, mayBeRefused: true }),
      new LoadPublisher({ name: `p2-${i}`, topic: `load/${i}/2`, qos: 2, version: 5, mayBeRefused: true }),
    ])
    this.subscribers = this.nodeIds.map(
      (_, i) => new LoadSubscriber('load/#', { name: `s-${i}`, mayBeRefused: true }),
    )
  }

  /** `config`: configuration sections that extend or replace the defaults set here. Brokers beyond the first three start without clients. */
  static async start(
    options: LabOptions = {},
    config: Readonly<Record<string, object>> = {},
    brokers = 3,
  ): Promise<LoadedCluster> {
    const extra = {
      coordination,
      storage: { sync: 'always' },
      queues: { sessionMessagesMax: 1_000_000, sessionBytesMax: 2 ** 32 },
      ...config,
    }
    return new LoadedCluster(await ClusterLab.start(brokers, extra, options))
  }

  /** Limits all publishers together to this rate. Without a limit they publish as fast as they are acknowledged. */
  pace(messagesPerSecond: number): void {
    const perTick = messagesPerSecond / this.publishers.length / 10
    this.#pacer = setInterval(() => {
      for (const publisher of this.publishers) publisher.allow(perTick)
    }, 100)
  }

  async close(isFailed: boolean): Promise<void> {
    clearInterval(this.#pacer)
    for (const client of [...this.publishers, ...this.subscribers, ...this.#members]) client.drop()
    if (isFailed) console.error(this.lab.output)
    await this.lab.close()
  }

  /** Adds one shared-subscription member per node. `connectAll` and `assertDeliveries` then include them. */
  formGroup(): void {
    this.#members = this.nodeIds.map(
      (_, i) => new LoadSubscriber('$share/group/load/#', { name: `g-${i}`, mayBeRefused: true }),
    )
  }

  /** Connects the clients that belong to node `i` to the node `whereOf(i)`, retrying until they are accepted. */
  async connectAll(whereOf: (index: number) => string = index => `n${index % 3}`): Promise<void> {
    const connect = async (client: LoadPublisher | LoadSubscriber, index: number): Promise<void> => {
      await this.lab.until(`a client is taken by ${whereOf(index)}`, async () => {
        return (await client.connect(this.lab.node(whereOf(index)).mqtt)) === 0
      })
    }
    this.#doubt()
    await Promise.all([...this.subscribers.map(connect), ...this.#members.map(connect)])
    this.#places = this.nodeIds.map((_, i) => whereOf(i))
    this.#doubt()
    await Promise.all(this.publishers.map((publisher, i) => connect(publisher, Math.floor(i / 2))))
  }

  /**
   * Kills the node with SIGKILL. `assertDeliveries` then allows shared-subscription duplicates of the messages that were unacknowledged.
   * If any node reports a lagging peer or does not respond, this extends to all messages so far, because a message still in an outbox
   * may already have reached a member.
   */
  async kill(nodeId: string): Promise<void> {
    if (await this.#hasLaggingPeer())
      for (const { history } of this.publishers)
        for (let sequence = 0; sequence < history.sent; sequence++)
          this.#inDoubt.add(payloadOf(history.publisher, sequence))
    this.#doubt()
    await this.lab.kill(nodeId)
    this.#doubt()
  }

  async #hasLaggingPeer(): Promise<boolean> {
    const asked = this.nodeIds.map(nodeId => this.lab.metric(nodeId, 'grapevine_forward_nodes_late'))
    return (await Promise.all(asked)).some(count => count !== 0)
  }

  #doubt(): void {
    for (const payload of this.publishers.flatMap(({ unacknowledged }) => unacknowledged))
      this.#inDoubt.add(payload)
  }

  acknowledged(of: readonly LoadPublisher[] = this.publishers): number {
    return of.reduce((sum, { history }) => sum + history.acknowledged.size, 0)
  }

  async progress(count = 300, of: readonly LoadPublisher[] = this.publishers): Promise<void> {
    const from = this.acknowledged(of)
    await this.lab.until(`${count} more are acknowledged`, () => this.acknowledged(of) > from + count)
  }

  async allReady(): Promise<void> {
    for (const nodeId of this.nodeIds) await this.lab.ready(nodeId)
  }

  async pass(ms: number): Promise<void> {
    await new Promise(resolve => setTimeout(resolve, ms))
  }

  /**
   * Stops the publishers and asserts that no acknowledged message is missing, duplicated at QoS 2 or out of order. Pass
   * `isOrderKept: false` for a scenario that may reorder messages (PROTOCOL 5.7).
   * Shared-subscription members are checked by `groupViolations` instead.
   */
  async assertDeliveries({ isOrderKept = true } = {}): Promise<void> {
    const { publishers, subscribers } = this
    await Promise.all(publishers.map(publisher => publisher.finish()))
    const histories = publishers.map(({ history }) => history)
    const expected = this.acknowledged()
    const isComplete = (): boolean =>
      subscribers.every(
        subscriber => subscriber.isSettled && new Set(subscriber.deliveries).size >= expected,
      ) && this.#isGroupServed(expected)
    await this.lab.until('the last deliveries', isComplete, 30_000).catch(() => {
      // A timeout is ignored here, because the checks below report the missing messages.
    })
    const violations = [...publishers, ...subscribers].flatMap(client => [...client.violations])
    subscribers.forEach(({ deliveries }, index) => {
      for (const violation of deliveryViolations(histories, deliveries))
        violations.push(`s-${index}: ${violation}`)
    })
    if (this.#members.length > 0) {
      violations.push(...this.#members.flatMap(member => member.violations))
      violations.push(...groupViolations(histories, this.#members, this.#inDoubt))
    }
    const counted = violations.filter(violation => isOrderKept || !violation.includes('reordered: '))
    assert.deepEqual(counted.slice(0, 20), [])
  }

  #isGroupServed(expected: number): boolean {
    if (this.#members.length === 0) return true
    const served = new Set(this.#members.flatMap(({ deliveries }) => deliveries))
    return served.size >= expected && this.#members.every(({ isSettled }) => isSettled)
  }

  /** Waits until every node's routes match the clients' actual subscriptions, with no stale route left. */
  async routesAgree(): Promise<void> {
    const expected = this.#places.flatMap(nodeId => {
      const here = { nodeId, filter: 'load/#', members: 1 }
      const ordinary = { ...here, group: null }
      return this.#members.length === 0 ? [ordinary] : [ordinary, { ...here, group: 'group' }]
    })
    let known: unknown[] = []
    const agree = async (): Promise<boolean> => {
      known = await Promise.all(this.nodeIds.map(nodeId => this.#routesOf(nodeId)))
      return known.every(routes => isDeepStrictEqual(routes, sorted(expected)))
    }
    await this.lab.until('routes agree with what clients have', agree, 30_000).catch(() => {
      assert.deepEqual(
        known,
        this.nodeIds.map(() => sorted(expected)),
      )
    })
  }

  async #routesOf(nodeId: string): Promise<readonly Pattern[] | undefined> {
    const { status, body } = await this.lab.get(nodeId, '/api/v1/routes?limit=1000')
    if (status !== 200) return undefined
    const { patterns } = JSON.parse(body) as { patterns: { list: Pattern[] } }
    return sorted(patterns.list)
  }
}

interface Pattern {
  readonly nodeId: string
  readonly filter: string
  readonly group: string | null
  readonly members: number
}

function sorted(patterns: readonly Pattern[]): readonly Pattern[] {
  const nameOf = ({ nodeId, group, filter }: Pattern): string => `${nodeId} ${group ?? ''} ${filter}`
  return patterns.toSorted((a, b) => nameOf(a).localeCompare(nameOf(b)))
}
