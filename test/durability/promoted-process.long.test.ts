import assert from 'node:assert/strict'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { nodeLossCluster, connected } from './node-loss-cluster.ts'
import { polling } from '../support/polling.ts'
import type { BrokerProcess } from '../support/broker-process.ts'
import { adminFetch } from '../support/admin-fetch.ts'

const SESSIONS = 5
/** Long enough that a busy machine causes no failover. */
const LEASE = { leaseTtlMs: 12_000, failoverAfterMs: 12_000 }

describe('The process of a promoted replica', function () {
  this.timeout(300_000)
  const { brokers, boot, loseNode, connect, dataDir } = nodeLossCluster()

  const { until } = polling({ intervalMs: 100 })

  const childPids = (host: BrokerProcess): number[] =>
    host.output
      .split('\n')
      .filter(line => line.includes('"failover.process-started"'))
      .map(line => (JSON.parse(line) as { pid: number }).pid)

  /** True if the process has exited. A zombie counts as exited, because a container's init may reap it late. */
  async function hasEnded(pid: number): Promise<boolean> {
    return /\) Z /.test(await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => ') Z '))
  }

  /** Destroys node `a` while its replica host `b` is draining, so that the sessions cannot migrate. Returns `b`. */
  async function holdFailoverOpen(): Promise<BrokerProcess> {
    await Promise.all([boot('a', LEASE), boot('b', LEASE)])
    for (let i = 0; i < SESSIONS; i++) {
      const client = connect('a', { clientId: `sensor-${i}`, clean: true })
      await connected(client)
      await client.endAsync()
    }
    await until(async () => (await brokers.get('a')?.metric('grapevine_replica_in_sync')) === 1)
    const host = brokers.get('b')!
    const drain = await adminFetch(`${host.adminUrl}/api/v1/drain`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ force: true }),
    })
    assert.equal(drain.status, 202)
    await loseNode('a')
    await until(async () => (await host.metric('grapevine_promoted_replica_sessions')) === SESSIONS)
    return host
  }

  async function assertFailoverCompletes(): Promise<void> {
    const { sessionPresent } = await connected(connect('b', { clientId: 'sensor-0', clean: false }))
    assert.equal(sessionPresent, true)
    await until(() => brokers.get('b')!.output.includes('"failover.complete"'))
    assert.equal(await brokers.get('b')?.metric('grapevine_promoted_replicas'), 0)
  }

  it('is restarted after a crash and exits when the replica host is killed; the restarted host completes the failover', async () => {
    const host = await holdFailoverOpen()
    process.kill(childPids(host)[0]!, 'SIGKILL')
    await until(() => childPids(host).length === 2)
    assert.match(host.output, /the process of the promoted replica was killed by SIGKILL/)
    await until(async () => (await host.metric('grapevine_promoted_replica_sessions')) === SESSIONS)
    assert.equal(await host.metric('grapevine_promoted_replicas'), 1)
    await host.kill()
    await until(() => hasEnded(childPids(host)[1]!))
    await boot('b', LEASE)
    await assertFailoverCompletes()
  })

  for (const [earlier, title] of [
    ['nothing', 'loads the sessions while the lease runs out'],
    ['pause', 'is not started by a pause, and loads the sessions after a later crash'],
    ['crash', 'discards preloaded sessions if the node has returned meanwhile'],
  ] as const)
    it(title, async () => {
      const isStale = earlier === 'crash'
      // Only a sole replica is preloaded.
      const lease = { leaseTtlMs: 20_000, failoverAfterMs: 20_000, replicationFactor: 2 }
      await Promise.all([boot('a', lease), boot('b', lease)])
      const host = brokers.get('b')!
      const clones = () => readdir(join(dataDir('b'), 'copies/.preload'), { recursive: true }).catch(() => [])
      const storeSession = async (clientId: string): Promise<void> => {
        const client = connect('a', { clientId, clean: true })
        await connected(client)
        await client.endAsync()
        // The host suspects only a node that has published where its replica is.
        await until(async () =>
          /"at":"b"/.test(await (await adminFetch(`${host.adminUrl}/cluster/status`)).text()),
        )
        await until(async () => (await brokers.get('a')?.metric('grapevine_replica_in_sync')) === 1)
      }
      if (isStale) {
        await storeSession('earlier')
        await brokers.get('a')?.kill()
        await until(async () => (await clones()).some(file => file.endsWith('LOCK')))
        await boot('a', lease)
      }
      await storeSession('sensor-0')
      if (earlier === 'pause') {
        const children = `/proc/${host.pid}/task/${host.pid}/children`
        process.kill(brokers.get('a')!.pid, 'SIGSTOP')
        await pause(3000)
        assert.equal(await readFile(children, 'utf8'), '')
        process.kill(brokers.get('a')!.pid, 'SIGCONT')
        await storeSession('later')
        await pause(1500)
      }
      await loseNode('a')
      await assertFailoverCompletes()
      assert.match(host.output, /"failover.preloading"/)
      assert.equal(host.output.includes('"failover.preload-skipped"'), isStale, host.output)
      await until(async () => (await clones()).length === 0)
    })

  it('serves its sessions through every member when the nodes set mesh.announce', async () => {
    const ports = await freePorts(3)
    const ids = ['a', 'b', 'c']
    await Promise.all(
      ports.map((port, i) =>
        boot(ids[i]!, { ...LEASE, mesh: { host: '127.0.0.1', port, announce: [`127.0.0.1:${port}`] } }),
      ),
    )
    for (const id of ['b', 'c']) {
      const client = connect('a', { clientId: `via-${id}`, clean: true })
      await connected(client)
      await client.endAsync()
    }
    await until(async () => (await brokers.get('a')?.metric('grapevine_replica_in_sync')) === 1)
    await loseNode('a')
    for (const id of ['b', 'c']) {
      const { sessionPresent } = await connected(connect(id, { clientId: `via-${id}`, clean: false }))
      assert.equal(sessionPresent, true, id)
    }
  })

  it('queues only what the ACL lets an offline session read, and so does the next owner', async () => {
    const aclFile = join(dataDir('a'), '../../acl')
    await writeFile(aclFile, 'topic read open/#\ntopic write #\n')
    const options = { ...LEASE, auth: { anonymous: true, aclFile } }
    await Promise.all([boot('a', options), boot('b', options)])
    const host = brokers.get('b')!
    const [sensor, publisher] = [
      connect('a', { clientId: 'sensor', clean: true }),
      connect('b', { clientId: 'publisher', clean: true }),
    ]
    await Promise.all([connected(sensor), connected(publisher)])
    await sensor.subscribeAsync('#', { qos: 1 })
    // A delivery shows that `b` knows the subscription.
    let isRouted = false
    sensor.on('message', () => (isRouted = true))
    await until(() => publisher.publishAsync('open/probe', '').then(() => isRouted))
    await sensor.endAsync()
    await until(async () => (await brokers.get('a')?.metric('grapevine_replica_in_sync')) === 1)
    await loseNode('a')
    const publishBoth = (): Promise<unknown> =>
      Promise.all(['secret/1', 'open/1'].map(topic => publisher.publishAsync(topic, '', { qos: 1 })))
    await publishBoth()
    await until(() => host.output.includes('"failover.complete"'))
    await publishBoth()
    const session = await adminFetch(`${host.adminUrl}/api/v1/sessions/sensor`)
    assert.match(await session.text(), /"queued":2\b/)
  })

  it('can outlive a killed replica host without preventing the restarted host from completing the failover', async () => {
    const host = await holdFailoverOpen()
    const orphan = childPids(host)[0]!
    process.kill(orphan, 'SIGSTOP')
    try {
      await host.kill()
      // The paused child is still a member, so the host becomes ready only after the child's lease has expired.
      await boot('b', LEASE)
    } finally {
      process.kill(orphan, 'SIGCONT')
    }
    await assertFailoverCompletes()
  })

  it('follows the log level of its host', async () => {
    const host = await holdFailoverOpen()
    const headers = { 'content-type': 'application/json' }
    await adminFetch(`${host.adminUrl}/api/v1/log-level`, {
      method: 'POST',
      headers,
      body: '{"level":"debug"}',
    })
    // The replica closes its links at the end of the failover, which it logs at this level.
    await boot('c', LEASE)
    await until(() => /"level":"debug".*"standsInFor":"a"/.test(host.output))
  })
})
