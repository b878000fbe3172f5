import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { BrokerProcess } from '../support/broker-process.ts'
import { reservePorts, type PortRange } from '../support/free-port-range.ts'
import { polling } from '../support/polling.ts'

const QUEUES = ['a', 'b', 'c', 'd']

describe('the admin API of a restarting node with workers', function () {
  this.timeout(240_000)
  let directory: string
  let ports: PortRange
  let node: BrokerProcess | undefined

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-restarted-node-'))
    ports = await reservePorts(1)
  })

  after(async () => {
    await node?.stop()
    ports.release()
    await rm(directory, { recursive: true })
  })

  const request = (method: string, path: string): Promise<Response> =>
    fetch(`http://127.0.0.1:${ports.first}/api/v1/queues${path}`, {
      method,
      ...(method === 'PUT' && { body: '{}', headers: { 'content-type': 'application/json' } }),
    })

  /** Returns the status code, `incomplete` for a list that lacks a queue, or `closed` if the port is not open. */
  async function outcomeOf(path: string): Promise<number | string> {
    const response = await request('GET', path).catch(() => undefined)
    if (response === undefined) return 'closed'
    const { queues = QUEUES } = (await response.json()) as { queues?: unknown[] }
    return queues.length === QUEUES.length ? response.status : 'incomplete'
  }

  it('never says that an existing queue is unknown', async () => {
    node = await BrokerProcess.start(directory, {
      node: { id: 'edge', dataDir: join(directory, 'data'), workers: 2 },
      admin: { host: '127.0.0.1', port: ports.first },
    })
    for (const name of QUEUES) assert.equal((await request('PUT', `/${name}`)).status, 201)
    await node.stop()

    node = BrokerProcess.withConfig(join(directory, 'grapevine.yaml'))
    const paths = ['', ...QUEUES.flatMap(name => [`/${name}/messages`, `/${name}/causes`])]
    const seen = new Set<number | string>()
    await polling({ timeoutMs: 180_000, intervalMs: 20 }).until(async () => {
      const outcomes = await Promise.all(paths.map(outcomeOf))
      for (const outcome of outcomes) seen.add(outcome)
      return outcomes.every(outcome => outcome === 200)
    }, 'all queues are available')
    assert.deepEqual([...seen.difference(new Set(['closed', 503]))], [200])
    assert.equal((await request('GET', '/other/messages')).status, 404)
  })
})
