import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createAdminServer, type AdminServer } from '../../src/admin/admin-server.ts'
import type { ClusterStatus, MemberStatus } from '../../src/schemas/admin/node-status.ts'
import type { LocalSession } from '../../core/ports/operator/node-control.ts'
import type { DrainStatus, SessionDetails } from '../../src/schemas/admin/node-control.ts'
import {
  adminOptions,
  census,
  FakeControl,
  FakeNode,
  FakeRouting,
  idle,
  localSession,
} from '../admin/fake-node.ts'
import { refusingPort } from '../support/refusing-port.ts'
import { cleanEnvironment, grapevine, runCli } from './run-cli.ts'
import type { Page } from '../../core/ports/operator/page.ts'

/** A node of the fake cluster, with its own admin server. */
class OperatedNode extends FakeNode {
  readonly nodeId: string
  readonly others: OperatedNode[] = []
  readonly control: SteeredControl
  readonly routing = new FakeRouting()
  /** Overrides of member status fields, such as the replica or the zone, by node id. */
  overrides: Readonly<Record<string, Partial<MemberStatus>>> = {}
  offline: ClusterStatus['offline']
  server: AdminServer | undefined

  constructor(nodeId: string) {
    super()
    this.nodeId = nodeId
    this.control = new SteeredControl(nodeId)
  }

  get url(): string {
    return this.server?.url ?? ''
  }

  override clusterStatus(): ClusterStatus {
    return {
      ...super.clusterStatus(),
      nodeId: this.nodeId,
      members: [this, ...this.others].map(node => ({
        ...this.#describe(node),
        ...this.overrides[node.nodeId],
      })),
      ...(this.offline === undefined ? {} : { offline: this.offline }),
    }
  }

  #describe({ nodeId, url }: OperatedNode): MemberStatus {
    const self = nodeId === this.nodeId
    return {
      nodeId,
      incarnation: 7,
      state: 'ready',
      leader: nodeId === 'node-1',
      self,
      linkUp: true,
      interestKnown: true,
      filters: 3,
      version: '1.2.3',
      mqttAddress: '127.0.0.1:1',
      adminUrl: url,
      startedAtMs: 0,
      load: self ? { connections: 11, sessions: 22 } : null,
      suspended: false,
      health: self ? null : 'its disk is nearly full',
      accessDiffers: !self,
    }
  }
}

class SteeredControl extends FakeControl {
  readonly nodeId: string
  ownerUrl: string | undefined
  owner = 'node-1'
  held = new Map([['here', localSession('here')]])
  /** Drain statuses to return in turn; the last one repeats. */
  progress: DrainStatus[] = []
  cancelled = 0

  constructor(nodeId: string) {
    super()
    this.nodeId = nodeId
  }

  override sessions(): Page<LocalSession> {
    return { items: [...this.held.values()], next: 'page-2' }
  }

  override moreSessions(next: string): Page<LocalSession> | undefined {
    return next === 'page-2'
      ? { items: [localSession('esc\u001b[31m')], next: 'page-3' }
      : { items: [localSession('last')], next: undefined }
  }

  override async session(clientId: string): Promise<SessionDetails> {
    const details = await super.session(clientId)
    if (clientId === 'nobody') return { ...details, owner: undefined }
    const owner = details.owner && { ...details.owner, nodeId: this.owner, adminUrl: this.ownerUrl }
    return { clientId, owner, local: this.held.get(clientId) }
  }

  override drainStatus(): DrainStatus {
    const [first = idle] = this.progress
    if (this.progress.length > 1) this.progress.shift()
    return first
  }

  override cancelDrain(): DrainStatus {
    this.cancelled++
    return idle
  }
}

const draining: DrainStatus = { ...idle, state: 'draining', sinceMs: 1, ratePerSecond: 100 }
const drained: DrainStatus = { ...draining, state: 'drained', clientsAsked: 3, sessionsMoved: 2 }

describe('operator commands', () => {
  let first: OperatedNode
  let second: OperatedNode

  beforeEach(async () => {
    first = new OperatedNode('node-0')
    second = new OperatedNode('node-1')
    first.others.push(second)
    second.others.push(first)
    for (const node of [first, second]) {
      node.server = await createAdminServer(
        adminOptions({ source: node, control: node.control, routing: node.routing }),
      )
    }
    first.control.ownerUrl = second.control.ownerUrl = second.url
  })

  afterEach(async () => {
    for (const { server } of [first, second]) await server?.close()
  })

  /** Runs a command against the first node; it must succeed. */
  const run = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await runCli([...args, '--admin', first.url])
    assert.equal(code, 0, stderr)
    return stdout
  }
  const json = async (...args: string[]): Promise<Record<string, unknown>> =>
    JSON.parse(await run(...args, '--json')) as Record<string, unknown>
  /** Runs a command that must fail with one line on stderr and nothing on stdout. */
  const fault = async (exitCode: number, message: RegExp, ...args: string[]): Promise<void> => {
    const { code, stdout, stderr } = await runCli([...args, '--admin', first.url])
    assert.match(stderr, message)
    assert.equal(code, exitCode)
    assert.equal(stdout, '')
    assert.equal(stderr.trimEnd().split('\n').length, 1, stderr)
  }

  it('nodes forget NODE: forgets an offline node, or explains the refusal', async () => {
    assert.match(await run('nodes', 'forget', 'gone'), /^gone is forgotten: /)
    assert.deepEqual(await json('nodes', 'forget', 'gone'), { nodeId: 'node-0', forgotten: 'gone' })
    assert.match(
      await run('nodes', 'forget', 'moved'),
      /^nothing is kept for moved: its sessions have migrated/,
    )
    await fault(1, /that node is a member.*stop it first/, 'nodes', 'forget', 'live')
    await fault(1, /does not know that node/, 'nodes', 'forget', 'lvie')
    await fault(1, /that node has an in-sync replica.*--force/, 'nodes', 'forget', 'copied')
    assert.match(await run('nodes', 'forget', 'copied', '--force'), /^copied is forgotten: /)
    await fault(2, /expected "nodes" or "nodes forget NODE"/, 'nodes', 'forget')
  })

  it('nodes: shows every member, with its current load if that is known', async () => {
    const text = await run('nodes')
    assert.match(text, /^node-0 \* +ready +- +known +3 +1 +2 /m)
    assert.match(text, /^node-1 +ready +leader +up +known +3 +\? +\? /m)
    assert.match(text, /^CRITICAL +node-1: its disk is nearly full$/m)
    const { nodes } = (await json('nodes')) as { nodes: MemberStatus[] }
    assert.deepEqual(
      nodes.map(({ nodeId, incarnation }) => [nodeId, incarnation]),
      [
        ['node-0', 7],
        ['node-1', 7],
      ],
    )
  })

  it('status: shows the warnings of a ready node, but not its passing checks', async () => {
    first.checks = [
      { name: 'coordination', ok: true, warns: true, kind: 'etcd-unreachable', detail: 'no lease' },
      { name: 'mesh', ok: true, detail: 'linked with every member' },
    ]
    const said = await run('status')
    assert.match(
      said,
      /as seen by node-0: ready\n[^]*^CRITICAL +node-0: etcd is unreachable.*\n +see docs\S+#etcd-is-unreachable$/m,
    )
    assert.doesNotMatch(said, /linked/)
  })

  for (const command of ['status', 'nodes']) {
    it(`${command}: shows zones, and nodes whose acknowledgements wait for a replica`, async () => {
      first.overrides = {
        'node-0': { zone: 'east', replica: { at: 'node-1', behindSinceMs: 0, isAwaited: true } },
      }
      const said = await run(command)
      assert.match(said, /^NODE .* ZONE +REPLICA .*\nnode-0 \* .* east +node-1, lagging /m)
      assert.match(
        said,
        /^CRITICAL +acknowledgements of node-0 wait until its replica on node-1 has caught up/m,
      )
    })

    it(`${command}: shows both replicas with a replication factor of 3, and warns if one is out of sync`, async () => {
      const inSync = { at: 'node-1', behindSinceMs: null }
      const withSecond = (at: string | null, behindSinceMs: number | null): Promise<string> => {
        const replicas = [inSync, { at, behindSinceMs }]
        first.overrides = { 'node-0': { replica: { ...inSync, hosts: ['node-1', 'node-2'], replicas } } }
        return run(command)
      }
      assert.match(await withSecond('node-2', null), / node-1,node-2 (?!.*in-sync)/s)
      assert.match(
        await withSecond('node-2', 0),
        / node-1; node-2, lagging .*only one in-sync .* on node-2 is lagging/s,
      )
      assert.match(await withSecond(null, 0), / node-1; none .*needs a third machine/s)
    })

    it(`${command}: shows replica hosts, lag, failovers and offline nodes, but no replicas if replication is off`, async () => {
      assert.doesNotMatch(await run(command), /replica/i)
      first.overrides = { 'node-0': { replica: { at: 'node-1', behindSinceMs: null } } }
      const well = await run(command)
      assert.match(well, /^NODE .* REPLICA .*\nnode-0 \* .* node-1 /m)
      assert.doesNotMatch(well, /in-sync|is down|failover/)
      const behindSinceMs = Date.UTC(2026, 0, 1)
      first.overrides = {
        'node-0': { replica: { at: 'node-1', behindSinceMs } },
        'node-1': { promotedReplica: 'node-0', load: { connections: 0, sessions: 12 } },
      }
      first.offline = [
        { nodeId: 'node-2', replicaHost: 'node-0', isReplicaAvailable: true },
        { nodeId: 'node-3', replicaHost: 'node-4', isReplicaAvailable: false },
        { nodeId: 'node-5', replicaHost: null, isReplicaAvailable: false },
      ]
      const ill = await run(command)
      assert.match(ill, / node-1, lagging \d/)
      assert.match(
        ill,
        /^WARNING +node-0 has had no in-sync replica since 2026-01-01 00:00:00 UTC, .* on node-1 is catching up/m,
      )
      assert.match(
        ill,
        /^WARNING +failover of node-1 in progress: its replica was promoted on node-0, 12 sessions left /m,
      )
      assert.match(ill, /^node-1 +failover /m)
      assert.match(ill, /^CRITICAL +node-2 is down: failover to its in-sync replica on node-0 begins /m)
      assert.match(ill, /^CRITICAL +node-3 is down, and so is its replica host node-4: start one of them$/m)
      assert.match(
        ill,
        /^CRITICAL +node-5 is down and has no in-sync replica: .* lost, run grapevine nodes forget node-5$/m,
      )
    })
  }

  it('leader: reports when there is no leader, and lists previous leaders', async () => {
    const text = await run('leader')
    assert.match(text, /^no leader;/)
    assert.match(text, /^ +node-0 +3 +1970-01-01 00:00:00/m)
    assert.equal((await json('leader'))['leader'], null)
  })

  it('leader: shows sessions per node and the store size when run against the leader', async () => {
    first.control.found = census
    const text = await run('leader')
    assert.match(text, /^ +node-0 +1000000$\n +node-1 +7$/m)
    assert.match(text, /1\.0 MiB in use of 3\.0 MiB on disk; it rejects writes: NOSPACE/)
    assert.match(text, /^node-7 has been down for /m)
  })

  it('sessions: fetches pages up to the limit, and prints the next cursor', async () => {
    const text = await run('sessions', '--limit', '2')
    assert.match(text, /^here +yes +2 +5 +1 +10m 0s +10\.0\.0\.9:4711$/m)
    assert.match(text, /--next page-3/)
    const { sessions, next } = (await json('sessions')) as { sessions: unknown[]; next: unknown }
    assert.equal(sessions.length, 3)
    assert.equal(next, null)
  })

  it('sessions: escapes control characters in client ids', async () => {
    const text = await run('sessions')
    assert.ok(text.includes('esc\\u{1b}[31m'))
    assert.ok(!text.includes('\u001b'))
  })

  it('sessions ID: fetches the details from the owner', async () => {
    second.control.held.set('a/b ü%', localSession('a/b ü%'))
    const found = await json('sessions', 'a/b ü%')
    assert.equal(found['nodeId'], 'node-1')
    assert.equal((found['local'] as { queued: number }).queued, 5)
    const text = await run('sessions', 'a/b ü%')
    assert.match(text, /owner +node-1, incarnation 9/)
    assert.match(text, /how +moved, from node-0/)
    assert.match(text, /queued +5 messages, 1 of them in flight/)
  })

  it('sessions ID: prints the owner’s admin URL when the owner is unreachable', async () => {
    await second.server?.close()
    const text = await run('sessions', '__proto__')
    assert.match(text, /owner +node-1/)
    assert.ok(text.includes(`ask node-1: grapevine sessions --admin ${second.url}`), text)
  })

  it('sessions -- ID: accepts a client id that looks like a flag or a number', async () => {
    for (const id of ['--json', '-1', '007']) {
      const { code, stdout } = await runCli(['sessions', '--admin', first.url, '--json', '--', id])
      assert.equal(code, 0)
      assert.equal((JSON.parse(stdout) as { clientId: string }).clientId, id)
    }
  })

  it('sessions ID: exits with 1 for an unknown session', async () => {
    await fault(1, /SESSION_UNKNOWN: there is no session nobody/, 'sessions', 'nobody')
  })

  it('explain: shows the recipients, the reasons, and what the acknowledgement waits for', async () => {
    const text = await run('explain', 'a/b', '--qos', '2')
    assert.match(text, /^a message published on node-0 to a\/b with QoS 2/)
    assert.match(text, /^ {2}near +QoS 2 +a\/\+ +not delivered: its own message \(No Local\)$/m)
    assert.match(text, /^ {2}and 100 more$/m)
    assert.match(
      text,
      /^ {2}node-1: offline, last known interest, link down, 3 waiting, 2 in its outbox \(512 bytes\)$/m,
    )
    assert.match(text, /^ {4}filter a\/#$/m)
    assert.match(text, /probably an exact subscription: .*\(false-positive rate 0\.31 %\)/)
    assert.match(text, /\$share\/g\/a\/b: 2 on node-1 \(offline\)\n +next: not decided yet \(drawn\)/)
    assert.match(text, /retained message: 7 bytes, QoS 1$/m)
    assert.match(text, /would wait for\n {2}the outbox$/m)
    const found = await json('explain', 'a/b', '--publisher', 'near')
    assert.equal(found['qos'], 1)
    assert.equal((found['nodes'] as { list: { incarnation: unknown }[] }).list[0]?.incarnation, null)
  })

  it('explain: fetches the next client of a shared subscription from the chosen node', async () => {
    const [drawn] = first.routing.groups
    assert.ok(drawn)
    const elsewhere = { ...drawn, chosenNode: 'node-1', because: 'in turn' }
    first.routing.groups = [
      elsewhere,
      { ...elsewhere, filter: 'a/+' },
      { ...elsewhere, chosenNode: 'node-9' },
    ]
    second.routing.groups = [{ ...elsewhere, clientHere: 'far' }]
    const text = await run('explain', 'a/b', '--publisher', 'p')
    assert.match(text, /\$share\/g\/a\/b: 2 on node-1 \(offline\)\n +next: node-1, client far \(in turn\)/)
    assert.match(text, /next: node-1, which picks the client \(in turn\)/)
    assert.match(text, /next: node-9, which picks the client \(in turn\)/)
    assert.deepEqual(second.routing.asked, [{ topic: 'a/b', qos: 1, publisher: 'p', bytes: 0 }])
  })

  it('explain, routes: exit with 2 and the reason for an invalid topic or filter', async () => {
    await fault(2, /TOPIC_INVALID: the topic misuses a wildcard/, 'explain', 'a/+')
    await fault(2, /TOPIC_INVALID: the topic has too many levels/, 'explain', 'a/'.repeat(200))
    await fault(2, /TOPIC_INVALID: the topic is empty/, 'explain', '')
    await fault(2, /TOPIC_INVALID: the filter misuses a wildcard/, 'routes', 'a/#/b')
    await fault(2, /a topic is required/, 'explain')
    await fault(2, /too long/, 'explain', 'x'.repeat(20_000))
    // A query string encodes each parenthesis as three characters.
    await fault(2, /the topic is too long for the admin API/, 'explain', '('.repeat(6000))
    await fault(2, /the filter is too long for the admin API/, 'routes', '('.repeat(6000))
  })

  it('routes: shows each node’s subscription summary and pages through the filters', async () => {
    const text = await run('routes')
    assert.match(text, /^node-1 +known +7 +12 +3 +1299 +2\^15 +8192 +25 % +1300 +0\.0060 %$/m)
    assert.match(text, /^node-1 +c\/\+$/m)
    assert.match(
      await run('routes', '--limit', '1', '--offset', '1'),
      /^node-1 +b\/\+\nthere are 1 more: .*--offset 2/m,
    )
    await fault(1, /NODE_UNKNOWN: unknown node node-9/, 'routes', '--node', 'node-9')
  })

  it('routes FILTER: lists the nodes that may have the filter, with the false-positive rate', async () => {
    assert.match(
      await run('routes', 'a/b'),
      /^ {2}node-1 +probable: Bloom filter false-positive rate 0\.31 %/m,
    )
    assert.match(await run('routes', 'c/#'), /^no node has c\/#, as seen by node-0$/m)
  })

  it('trace: shows a message’s steps across nodes in time order', async () => {
    const { code, stdout, stderr } = await runCli(['trace', 'a/#', '--count', '1', '--admin', first.url])
    assert.equal(code, 0, stderr)
    assert.match(stderr, /tracing up to 1 message on a\/# for 10 s/)
    const [title, ...steps] = stdout.trimEnd().split('\n')
    assert.match(title ?? '', /^a\/b {2}QoS 1 {2}from pub {2}1970-01-01T00:00:01\.000Z {2}trace 0af7651916cd/)
    assert.deepEqual(
      steps.map(step => step.trim().replaceAll(/ +/g, ' ')),
      [
        '0.00 ms node-0 published',
        '0.10 ms node-0 matched 2 subscribers (one, two); this node’s release does not report outcomes',
        '0.20 ms node-0 routed to node-1',
        '0.25 ms node-0 forwarded to node-1',
        '1.00 ms node-1 received from node-0',
        '1.50 ms node-1 matched no subscriber here',
        '2.00 ms node-1 still open when the trace ended: receive',
        '2.25 ms node-0 node-1 has accepted it',
        '2.50 ms node-0 acknowledged to the publisher',
      ],
    )
  })

  it('trace: rejects invalid filters and limits', async () => {
    await fault(2, /TOPIC_INVALID: the filter misuses a wildcard/, 'trace', 'a/#/b')
    await fault(2, /without \$share/, 'trace', '$share/g/a')
    await fault(2, /--seconds must be a whole number from 1 to 600/, 'trace', 'a', '--seconds', '601')
    await fault(1, /TRACES_TOO_MANY/, 'trace', 'a', '--count', '999')
  })

  it('kick: confirms the disconnection, or reports an unknown client id', async () => {
    assert.match(await run('kick', 'here'), /^client here is disconnected$/m)
    assert.match(await run('kick', 'nobody'), /^no client was disconnected: there is no session nobody;/)
  })

  it('drain: drains the node at --admin and reports completion', async () => {
    first.control.progress = [draining, drained]
    assert.match(
      await run('drain', '--rate', '250'),
      /node-0 is drained: 3 clients asked to reconnect elsewhere, 2 sessions migrated/,
    )
    assert.deepEqual(first.control.drains, [{ ratePerSecond: 250, isForced: false }])
  })

  it('drain NODE: drains the named node instead of the one at --admin', async () => {
    second.control.progress = [drained]
    const status = await json('drain', 'node-1', '--force')
    assert.equal(status['nodeId'], 'node-1')
    assert.equal(status['state'], 'drained')
    assert.deepEqual(first.control.drains, [])
    assert.deepEqual(second.control.drains, [{ ratePerSecond: 100, isForced: true }])
  })

  it('drain: exits with 1 for a refused drain or an unknown node', async () => {
    first.control.answer = { isStarted: false, refusal: 'alone' }
    await fault(1, /DRAIN_REFUSED: no other member is ready/, 'drain')
    await fault(
      1,
      /NODE_UNKNOWN: cluster test has no member node-9; its members are node-0, node-1/,
      'drain',
      'node-9',
    )
  })

  it('drain --cancel: cancels the drain and reports that the node accepts clients', async () => {
    assert.match(await run('drain', '--cancel'), /node-0 is not draining: it accepts clients/)
    assert.equal(first.control.cancelled, 1)
    assert.deepEqual(first.control.drains, [])
  })

  it('drain: leaves the drain running after Ctrl-C, and says so', async () => {
    first.control.progress = [draining]
    const child = spawn(process.execPath, [grapevine, 'drain', '--json', '--admin', first.url], {
      env: cleanEnvironment(),
    })
    let stdout = ''
    let stderr = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => (stdout += text))
    const progressed = new Promise<void>(resolve => {
      child.stderr.setEncoding('utf8').on('data', (text: string) => {
        stderr += text
        if (stderr.includes('waiting for')) resolve()
      })
    })
    await progressed // progress is printed after two seconds
    assert.match(stderr, /waiting for node-0 to drain: 3 clients connected, 2 sessions left/)
    child.kill('SIGINT')
    const [code] = (await once(child, 'close')) as [number]
    assert.equal(code, 1)
    assert.match(stderr, /keeps draining in the background/)
    assert.equal((JSON.parse(stdout) as DrainStatus).state, 'draining')
    assert.equal(first.control.cancelled, 0)
  })

  it('drain, sessions: exit with 2 on an invalid flag value or conflicting flags', async () => {
    await fault(2, /--rate .*"fast"/, 'drain', '--rate', 'fast')
    await fault(2, /--limit .*"0"/, 'sessions', '--limit', '0')
    await fault(2, /--connected and --disconnected/, 'sessions', '--connected', '--disconnected')
  })

  it('leader: exits with 1 when no node responds', async () => {
    const nobody = await refusingPort()
    const { code, stderr } = await runCli(['leader', '--admin', `http://127.0.0.1:${nobody.port}`])
    nobody.close()
    assert.equal(code, 1)
    assert.match(stderr, /ADMIN_UNREACHABLE: no node answers/)
  })
})
