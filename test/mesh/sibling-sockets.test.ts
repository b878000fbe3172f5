import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { NodeId } from '../../core/ids.ts'
import { openMeshRequests } from '../../src/mesh/member-requests.ts'
import type { SiblingOptions } from '../../src/mesh/sibling-options.ts'
import { SiblingSockets } from '../../src/mesh/sibling-sockets.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { peerTransportContract } from '../contract/peer-transport-contract.ts'
import { until } from '../contract/harness.ts'
import { linkAll, MeshHarness, type MeshNode } from './mesh-harness.ts'

/** Nodes on one machine. Tests may replace `siblings` to change the directory or secret of later nodes. */
class SiblingHarness extends MeshHarness {
  readonly #folder: string
  siblings: SiblingOptions

  constructor(folder: string) {
    super()
    this.#folder = folder
    this.siblings = { directory: join(folder, 'siblings'), secret: 'a secret of some thirty-two characters' }
  }

  async sibling(nodeId: NodeId): Promise<MeshNode> {
    return await this.node({ nodeId, siblings: this.siblings })
  }

  override async transport(nodeId: NodeId) {
    return (await this.sibling(nodeId)).transport
  }

  override async close(): Promise<void> {
    await super.close()
    await rm(this.#folder, { recursive: true })
  }
}

async function siblingHarness(): Promise<SiblingHarness> {
  return new SiblingHarness(await mkdtemp(join(tmpdir(), 'grapevine-siblings-')))
}

describe('Libp2pPeerTransport between nodes on one machine', () => {
  // No `copies` channel: a replica is never on the same machine as its owner.
  peerTransportContract(siblingHarness, ['forward', 'interest', 'session', 'retained'])

  describe('Unix sockets between sibling nodes', () => {
    let harness: SiblingHarness

    beforeEach(async () => {
      harness = await siblingHarness()
    })

    afterEach(async () => {
      await harness.close()
    })

    /** Starts the nodes as node-0, node-1 and so on, and gives each one the others as members. */
    function introduce(...nodes: readonly MeshNode[]): void {
      const addresses = nodes.map(({ transport }, i) => ({
        nodeId: `node-${i}`,
        incarnation: 1,
        ...transport.self,
      }))
      for (const [i, { transport }] of nodes.entries()) {
        transport.start(`node-${i}`, 1)
        transport.setMembers(addresses.filter((_, at) => at !== i))
      }
    }

    it('link siblings without libp2p, while other nodes use libp2p', async () => {
      const [a, b] = [await harness.sibling('node-0'), await harness.sibling('node-1')]
      const elsewhere = await harness.node()
      await linkAll(harness, [a, b, elsewhere])
      assert.equal(a.host.isConnected(b.host.peerId), false)
      assert.equal(a.host.isConnected(elsewhere.host.peerId), true)
    })

    it('do not prevent admin requests, which need libp2p, between siblings', async () => {
      const [a, b] = [await harness.sibling('node-0'), await harness.sibling('node-1')]
      const [asking, answering] = await Promise.all(
        [a, b].map(({ host, transport }) => openMeshRequests(host, transport)),
      )
      answering?.serve(question => Promise.resolve(question.toReversed()))
      await linkAll(harness, [a, b])
      assert.deepEqual(await asking?.ask('node-1', Uint8Array.of(1, 2)), Buffer.of(2, 1))
    })

    it('work in a directory whose path exceeds the socket path limit', async () => {
      harness.siblings = {
        ...harness.siblings,
        directory: join(harness.siblings.directory, 'long'.repeat(30), 'ü'.repeat(60)),
      }
      const nodes = [await harness.sibling('node-0'), await harness.sibling('node-1')]
      await linkAll(harness, nodes)
      assert.equal(nodes[0]?.host.isConnected(nodes[1]?.host.peerId ?? ''), false)
    })

    it('replace a stale socket file left by a killed node', async () => {
      await mkdir(harness.siblings.directory)
      await writeFile(join(harness.siblings.directory, 'node-1'), '')
      await linkAll(harness, [await harness.sibling('node-0'), await harness.sibling('node-1')])
    })

    it('reject a node that shares the directory but not the secret', async () => {
      const [a, b] = [await harness.sibling('node-0'), await harness.sibling('node-1')]
      const { directory } = harness.siblings
      const { address } = b.siblings ?? assert.fail()
      harness.siblings = { directory, secret: 'another secret, quite as long as the first' }
      const stranger = await harness.sibling('node-2')
      const peer = { nodeId: 'node-1', incarnation: 1, ...b.transport.self }
      const faults: unknown[] = []
      await stranger.siblings
        ?.openChannels(peer, new AbortController().signal)
        .catch((error: unknown) => faults.push(error))
      assert.equal(faults.length, 1)
      assert.ok(!stranger.transport.self.addresses.includes(address))
      introduce(a, b)
      await until(harness, 'the siblings to be linked', () => a.transport.isUp('node-1'))
    })

    it('require a long secret and a usable directory', async () => {
      const { directory, secret } = harness.siblings
      const open = (options: SiblingOptions): Promise<unknown> =>
        SiblingSockets.open(options, { nodeId: 'node-0', peerId: 'peer-0' }, new SystemClock())
      await assert.rejects(open({ directory, secret: 'short' }), /5 characters and could be guessed/)
      await writeFile(directory, '')
      await assert.rejects(open({ directory, secret }), /cannot listen for this machine's other nodes in/)
    })
  })
})
