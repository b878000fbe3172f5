import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { mkdtemp, mkdir, readFile, readdir, rm, writeFile } from 'node:fs/promises'
import { createServer, connect } from 'node:net'
import { tmpdir, totalmem } from 'node:os'
import { join } from 'node:path'
import { freePorts, isFree } from '../../bench/peers/free-ports.ts'
import { readMarker, writeMarker } from '../../src/node/data-dir.ts'
import { spawnCli } from './run-cli.ts'
import { BrokerProcess, type AnnouncedNode } from '../support/broker-process.ts'
import { processTree, untilGone } from '../support/process-tree.ts'

describe('grapevine dev', function () {
  this.timeout(60_000)
  this.slow(20_000)

  let directory: string
  const running: BrokerProcess[] = []

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-dev-'))
  })

  afterEach(async () => {
    for (const dev of running.splice(0)) {
      const tree = processTree(dev.pid)
      dev.signal('SIGKILL')
      await dev.exited
      await untilGone(tree)
    }
    await rm(directory, { recursive: true })
  })

  const start = (...args: string[]) => {
    const ports = args.includes('--port') ? [] : ['--port', '0', '--admin-port', '0']
    const dev = BrokerProcess.dev(['--data-dir', join(directory, 'mesh'), ...ports, ...args])
    running.push(dev)
    return dev
  }

  const stopCleanly = async (dev: BrokerProcess, signal: NodeJS.Signals) => {
    const tree = processTree(dev.pid)
    const nodes = dev.announced
    dev.signal(signal)
    assert.equal(await dev.exited, 0, dev.stderr)
    await untilGone(tree)
    for (const { mqttPort, adminUrl } of nodes) {
      assert.equal(await listens(mqttPort), false)
      assert.equal(await listens(Number(new URL(adminUrl).port)), false)
    }
  }

  /** Asserts that a message published on one node reaches a mosquitto_sub on another. */
  const assertDelivers = async (from: AnnouncedNode | undefined, to: AnnouncedNode | undefined) => {
    assert.ok(from !== undefined && to !== undefined)
    const subscriber = spawn('stdbuf', [
      '-oL',
      'mosquitto_sub',
      '-d',
      '-h',
      '127.0.0.1',
      '-p',
      String(to.mqttPort),
      '-t',
      'a/#',
      '-C',
      '1',
      '-W',
      '20',
    ])
    let output = ''
    const received = new Promise<number | null>(resolve => subscriber.once('close', resolve))
    await new Promise<void>(resolve => {
      subscriber.stdout.setEncoding('utf8').on('data', (text: string) => {
        output += text
        if (output.includes('Subscribed')) resolve()
      })
      void received.then(() => resolve())
    })
    // SUBACK can arrive before the other nodes know the subscription, so publish repeatedly until a message is received.
    const publish = () =>
      new Promise(resolve =>
        spawn('mosquitto_pub', [
          '-h',
          '127.0.0.1',
          '-p',
          String(from.mqttPort),
          '-t',
          'a/b',
          '-m',
          'hi',
        ]).once('close', resolve),
      )
    let isReceived = false
    void received.then(() => (isReceived = true))
    while (!isReceived) assert.equal(await publish(), 0)
    assert.equal(await received, 0, output)
    assert.match(output, /^hi$/m)
  }

  const statusOf = async (node: AnnouncedNode | undefined) => {
    const { code, stdout } = await spawnCli(['status', '--json', '--admin', node?.adminUrl ?? ''])
    assert.equal(code, 0)
    return JSON.parse(stdout) as {
      ready: boolean
      cluster: { members: { nodeId: string; linkUp: boolean; state: string }[] }
    }
  }

  it('delivers messages between the clusters that --regions starts', async () => {
    let [port = 0] = await freePorts(1)
    while (!(await isFree(port + 1))) [port = 0] = await freePorts(1)
    const dev = start('--regions', '2', '--nodes', '1', '--port', String(port), '--admin-port', '0')
    const [first, second] = (await dev.untilReady()).announced
    assert.match(dev.stdout, /^region-0:\nnode-0 .*\nregion-1:\nnode-1 /)
    await assertDelivers(second, first)
    await stopCleanly(dev, 'SIGTERM')
  })

  it('disables concurrent GC marking on a single core', async () => {
    const args = ['--data-dir', join(directory, 'mesh'), '--port', '0', '--admin-port', '0', '--nodes', '1']
    const dev = BrokerProcess.dev(args, { wrapper: ['taskset', '-c', '0'] })
    running.push(dev)
    const [node] = (await dev.untilReady()).announced
    const commandLine = await readFile(`/proc/${node?.pid}/cmdline`, 'utf8')
    assert.match(commandLine, /--v8-pool-size=1\0--no-concurrent-marking\0/)
  })

  it('detects readiness when only viewer tokens are configured', async () => {
    await start('--nodes', '2', '--admin.viewers', 'wall=0123456789abcdef').untilReady()
  })

  it('raises the V8 semi-space size to 16 MiB for six nodes in one process', async () => {
    const dev = start('--nodes', '6')
    const [node] = (await dev.untilReady()).announced
    const commandLine = await readFile(`/proc/${node?.pid}/cmdline`, 'utf8')
    assert.match(commandLine, /--max-semi-space-size=16\0/)
  })

  for (const coordination of ['embedded', 'etcd']) {
    describe(`with coordination ${coordination}`, () => {
      it('prints its nodes and "mesh ready", delivers between nodes, and exits with 0 on SIGTERM @ci', async () => {
        const dev = start('--coordination', coordination)
        const nodes = (await dev.untilReady()).announced
        assert.deepEqual(
          nodes.map(({ nodeId }) => nodeId),
          ['node-0', 'node-1', 'node-2'],
        )
        assert.equal(dev.stdout.trimEnd().split('\n').length, 4, dev.stdout)
        assert.equal(new Set(nodes.map(({ pid }) => pid)).size, coordination === 'etcd' ? 3 : 1)
        for (const node of nodes) {
          // The launcher sets these V8 flags, and its heap limit is divided among the node processes.
          const commandLine = await readFile(`/proc/${node.pid}/cmdline`, 'utf8')
          assert.match(commandLine, /--max-semi-space-size=8/)
          assert.match(commandLine, /--v8-pool-size=[1-4]/)
          const heapMib = Number(/--max-old-space-size=(\d+)/.exec(commandLine)?.[1])
          const processes = coordination === 'etcd' ? 3 : 1
          const memoryMib = Math.min(totalmem(), process.constrainedMemory() || Infinity) / 2 ** 20
          assert.equal(heapMib, Math.floor((memoryMib * 3) / 4 / processes))
          assert.equal((await fetch(`${node.adminUrl}/ready`)).status, 200)
          const { cluster } = await statusOf(node)
          assert.deepEqual(
            cluster.members.map(({ nodeId, linkUp, state }) => [nodeId, linkUp, state]).sort(),
            ['node-0', 'node-1', 'node-2'].map(nodeId => [nodeId, true, 'ready']),
          )
        }
        await assertDelivers(nodes[2], nodes[0])
        await stopCleanly(dev, 'SIGTERM')
        assert.doesNotMatch(dev.stderr, /error|\bat .*:\d+:\d+/i)
      })

      it('leaves no processes behind when killed, and restarts on the same data', async () => {
        const killed = start('--coordination', coordination)
        const nodes = (await killed.untilReady()).announced
        const tree = processTree(killed.pid)
        killed.signal('SIGKILL')
        await killed.exited
        await untilGone(tree)
        for (const { mqttPort } of nodes) assert.equal(await listens(mqttPort), false)
        const again = start('--coordination', coordination)
        await again.untilReady()
        await stopCleanly(again, 'SIGINT')
      })
    })
  }

  it('restarts a killed node while the others keep serving', async () => {
    const dev = start(
      '--coordination',
      'etcd',
      '--coordination.leaseTtlMs',
      '3000',
      '--coordination.renewIntervalMs',
      '500',
    )
    const [node0, node1, node2] = (await dev.untilReady()).announced
    assert.ok(node1 !== undefined)
    process.kill(node1.pid, 'SIGKILL')
    await assertDelivers(node2, node0)
    await dev.until(() => dev.announced.length === 4)
    const back = dev.announced.at(-1)
    assert.equal(back?.nodeId, 'node-1')
    assert.equal(back.mqttPort, node1.mqttPort)
    assert.notEqual(back.pid, node1.pid)
    while (!(await statusOf(back)).ready) await untilGone([])
    await assertDelivers(node2, back)
    await stopCleanly(dev, 'SIGTERM')
  })

  it('rejects a data directory that another grapevine dev process is using', async () => {
    const first = start('--nodes', '1')
    await first.untilReady()
    const second = start('--nodes', '1', '--fresh')
    assert.equal(await second.exited, 1)
    assert.match(second.stderr, /^grapevine: DATA_DIR_LOCKED: .*mesh/m)
    assert.equal((await statusOf(first.announced[0])).ready, true)
    await stopCleanly(first, 'SIGINT')
  })

  it('rejects a data directory of another coordination store, and one with unrelated files even with --fresh @ci', async () => {
    const dev = start('--nodes', '1')
    await dev.untilReady()
    await stopCleanly(dev, 'SIGINT')
    const other = start('--nodes', '1', '--coordination', 'etcd')
    assert.equal(await other.exited, 1)
    assert.match(other.stderr, /DATA_DIR_FOREIGN/)

    const foreign = join(directory, 'photos')
    await mkdir(foreign)
    await writeFile(join(foreign, 'holiday.jpg'), '')
    const fresh = start('--nodes', '1', '--data-dir', foreign, '--fresh')
    assert.equal(await fresh.exited, 1)
    assert.match(fresh.stderr, /DATA_DIR_FOREIGN/)
    assert.deepEqual(await readdir(foreign), ['holiday.jpg'])
  })

  it('refuses to delete a data directory of grapevine start, even with --fresh @ci', async () => {
    const dataDir = join(directory, 'node')
    await mkdir(dataDir)
    await writeMarker(dataDir, { cluster: 'grapevine', node: 'a', coordination: 'etcd' })
    const fresh = start('--nodes', '1', '--data-dir', dataDir, '--fresh')
    assert.equal(await fresh.exited, 1)
    assert.match(fresh.stderr, /holds the data of a single node/)
    assert.equal((await readMarker(dataDir))?.['node'], 'a')
  })

  it("names the port, the node and the flag when the second node's port is in use", async () => {
    // Use ports below the ephemeral range, so that no outgoing connection of another process takes one.
    let [taken = 0] = await freePorts(1)
    while (!(await isFree(taken - 1))) [taken = 0] = await freePorts(1)
    const blocker = createServer().listen(taken, '127.0.0.1')
    await new Promise(resolve => blocker.once('listening', resolve))
    const dev = start('--nodes', '2', '--port', String(taken - 1), '--admin-port', '0')
    const code = await dev.exited
    blocker.close()
    assert.equal(code, 1)
    assert.match(dev.stderr, new RegExp(`PORT_IN_USE: .*${taken}.*node-1.*--port`))
    assert.equal(dev.stdout, '')
  })
})

function listens(port: number): Promise<boolean> {
  return new Promise(resolve => {
    const socket = connect(port, '127.0.0.1')
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    socket.once('error', () => resolve(false))
  })
}
