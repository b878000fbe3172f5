import assert from 'node:assert/strict'
import type { QueuesView } from '../../src/schemas/admin/queues.ts'
import { payloadOf } from '../durability/delivery-checker.ts'
import { LoadPublisher } from '../durability/load-publisher.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { ClusterLab } from './cluster-lab.ts'
import { replicasInSync } from './replicas-in-sync.ts'
import { QueueWorker } from './queue-worker.ts'

const DEATHS = 5
const nodeIds = ['n0', 'n1', 'n2'] as const
const declared = [
  { name: 'jobs', filters: ['jobs/+'], inflightMax: 50, deadLetters: 'dead' },
  { name: 'dead', inflightMax: 50 },
]

const numberOf = (payload: string): number => Number(payload.slice(payload.lastIndexOf('-') + 1))
/** Consumers reject these messages, which the queue then dead-letters. */
const isPoison = (payload: string): boolean => numberOf(payload) % 50 === 7
/** Consumers fail these messages on the first delivery attempt only, so that the queue retries them. */
const isHard = (payload: string): boolean => numberOf(payload) % 500 === 11

function answerTo(payload: string, attempt: number): number {
  if (isPoison(payload)) return 0x99
  return isHard(payload) && attempt === 1 ? 0x80 : 0
}

/** Real processes and a real etcd. Each broker has a consumer and continuous publishing at QoS 1 or 2. */
describe('a durable queue whose machine is permanently lost with its disk, repeatedly', function () {
  this.timeout(1_200_000)
  let lab: ClusterLab
  const publishers = nodeIds.map(
    (_, i) =>
      new LoadPublisher({
        name: `p${i}`,
        topic: `jobs/${i}`,
        qos: i === 2 ? 2 : 1,
        version: 5,
        mayBeRefused: true,
      }),
  )
  const workers = nodeIds.map((_, i) => new QueueWorker(`w${i}`, 'jobs', answerTo))
  const undertaker = new QueueWorker('undertaker', 'dead', () => 0)

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
    lab = await ClusterLab.start(3, {
      coordination: { leaseTtlMs: 3000, renewIntervalMs: 600, leaseMarginMs: 500 },
      storage: { sync: 'always' },
      sessions: { replicationFactor: 2 },
      queues: { declared },
    })
  })

  after(async function () {
    for (const client of [...publishers, ...workers, undertaker]) client.drop()
    const isFailed = this.test?.parent?.tests.some(({ state }) => state === 'failed') === true
    if (isFailed) console.error(lab.output)
    await lab.close()
  })

  it('processes or dead-letters every acknowledged message', async () => {
    await connectAll()
    const pauses: number[] = []
    for (let death = 0; death < DEATHS; death++) {
      await progress()
      await replicasInSync(lab, nodeIds)
      const memberId = (await statusOf('jobs'))?.nodeId ?? assert.fail('nobody has the queue')
      // A node that returned during its failover has a member id such as n2.2.
      const owner = memberId.replace(/\.\d+$/, '')
      await lab.kill(owner)
      const diedMs = performance.now()
      await lab.destroyDisk(owner)
      const other = nodeIds[(nodeIds.indexOf(owner as 'n0') + 1) % nodeIds.length] as string
      await connectAll(nodeId => (nodeId === owner ? other : nodeId))
      await progress()
      pauses.push(performance.now() - diedMs)
      await lab.startNode(owner)
      await connectAll()
    }
    await Promise.all(publishers.map(publisher => publisher.finish()))
    await connect(undertaker, 'n0')
    await lab.until('both queues are empty', async () => {
      const left = [await statusOf('jobs'), await statusOf('dead')]
      return left.every(status => status?.messages === 0)
    })
    const [done, buried] = [new Set(workers.flatMap(worker => [...worker.done])), undertaker.done]
    const acknowledged = publishers.flatMap(({ history: { publisher, acknowledged: sequences } }) =>
      Array.from(sequences, sequence => payloadOf(publisher, sequence)),
    )
    const lost = acknowledged.filter(payload => !(isPoison(payload) ? buried : done).has(payload))
    assert.deepEqual(lost.slice(0, 20), [])
    assert.deepEqual(publishers.flatMap(({ violations }) => violations), []) // prettier-ignore
    const seconds = pauses.map(ms => (ms / 1000).toFixed(1)).join(', ')
    console.log(`      of ${acknowledged.length} messages none was lost; work went on after ${seconds} s`)
  })

  /** Connects each node's publisher and `jobs` consumer to the node `whereOf(nodeId)`, retrying until they are accepted. */
  async function connectAll(whereOf = (nodeId: string): string => nodeId): Promise<void> {
    await Promise.all(workers.map((worker, i) => connect(worker, whereOf(nodeIds[i] as string))))
    await Promise.all(publishers.map((publisher, i) => connect(publisher, whereOf(nodeIds[i] as string))))
  }

  async function connect(client: LoadPublisher | QueueWorker, nodeId: string): Promise<void> {
    await lab.until(`a client is taken by ${nodeId}`, async () => {
      const answer = await client.connect(lab.node(nodeId).mqtt)
      return answer === 0 || answer === true
    })
  }

  /** Waits until more messages have been acknowledged and processed. */
  async function progress(count = 300): Promise<void> {
    const acknowledged = (): number =>
      publishers.reduce((sum, { history }) => sum + history.acknowledged.size, 0)
    const done = (): number => workers.reduce((sum, worker) => sum + worker.done.size, 0)
    const [acknowledgedBefore, doneBefore] = [acknowledged(), done()]
    await lab.until('more is published, and more is done', () => {
      return acknowledged() > acknowledgedBefore + count && done() > doneBefore + count
    })
  }

  async function statusOf(name: string): Promise<QueuesView['queues'][number]['status']> {
    for (const nodeId of nodeIds) {
      const { status, body } = await lab.get(nodeId, '/api/v1/queues')
      if (status !== 200) continue
      const found = (JSON.parse(body) as QueuesView).queues.find(queue => queue.name === name)?.status
      if (found) return found
    }
    return null
  }
})
