import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cleanEnvironment, grapevine } from '../cli/run-cli.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { polling } from '../support/polling.ts'

interface Node {
  readonly child: ChildProcess
  log: string
}

describe('node events of three processes with etcd and default replication', function () {
  this.timeout(300_000)
  let directory: string
  let etcd: PrivateEtcd
  let receiver: AnsweringServer
  const nodes: Node[] = []

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-node-events-'))
    etcd = await startPrivateEtcd()
    receiver = await AnsweringServer.start(() => ({}))
  })
  after(async () => {
    for (const { child } of nodes) if (child.kill('SIGKILL')) await once(child, 'exit')
    await receiver.stop()
    await etcd.close()
    await rm(directory, { recursive: true })
  })

  async function start(id: string): Promise<Node> {
    const file = join(directory, `${id}.yaml`)
    const local = { host: '127.0.0.1', port: 0 }
    const events = ['node.joined', 'node.left']
    const config = {
      node: { id, dataDir: join(directory, id) },
      mqtt: local,
      mesh: local,
      admin: local,
      // With replication, `leaseTtlMs` is the time that a paused node has to return before failover. It must suffice on a slow machine.
      coordination: { store: 'etcd', etcd: { endpoints: [etcd.url] }, leaseTtlMs: 30_000 },
      auth: { anonymous: true },
      webhooks: [{ name: 'ops', url: receiver.url, secret: 'a secret for this test', events }],
    }
    await writeFile(file, JSON.stringify(config))
    const child = spawn(process.execPath, [grapevine, 'start', '--config', file], { env: cleanEnvironment() })
    const node = { child, log: '' }
    nodes.push(node)
    for (const stream of [child.stdout, child.stderr]) stream.on('data', text => (node.log += String(text)))
    return node
  }

  const { until } = polling({ timeoutMs: 120_000, intervalMs: 100 })

  const eventsOf = (nodeId: string): string[] =>
    receiver.requests
      .flatMap(({ json }) => (json as { events: { event: string; member?: string }[] }).events)
      .filter(({ member }) => member === nodeId)
      .map(({ event }) => event)

  const metric = async ({ log }: Node, name: string): Promise<number> => {
    const text = await (await fetch(`${/ (http:\S+) +pid/.exec(log)?.[1] ?? ''}/metrics`)).text()
    return Number(new RegExp(`^grapevine_${name} (\\S+)$`, 'm').exec(text)?.[1])
  }

  it('report a paused node as left and rejoined, and a killed node as left only once despite its failover', async () => {
    const [a, b, c] = await Promise.all([start('a'), start('b'), start('c')])
    await until(() => nodes.every(({ log }) => /^ready$/m.test(log)) && eventsOf('a').length > 0)

    a.child.kill('SIGSTOP')
    await until(() => eventsOf('a').at(-1) === 'node.left')
    a.child.kill('SIGCONT')
    await until(() => eventsOf('a').at(-1) === 'node.joined')

    await until(async () => (await metric(a, 'replica_in_sync')) === 1)
    const before = eventsOf('a').length
    a.child.kill('SIGKILL')
    // The replica is promoted, joins as `a`, and leaves again.
    await until(() => /"standsInFor":"a"/.test(b.log + c.log))
    await until(
      async () => (await metric(b, 'promoted_replicas')) + (await metric(c, 'promoted_replicas')) === 0,
    )
    // A clean stop flushes the node's webhook queues, so a second node.left for `a` would have arrived before the assertions.
    for (const { child } of [c, b]) if (child.kill()) await once(child, 'exit')
    assert.deepEqual(eventsOf('a').slice(before), ['node.left'])
    assert.deepEqual([eventsOf('b').at(-1), eventsOf('c').at(-1)], ['node.left', 'node.left'])
  })
})
