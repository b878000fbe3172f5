import assert from 'node:assert/strict'
import { reservedPorts } from '../../../src/config/listen-addresses.ts'
import { parseConfig } from '../../../src/config/parse-config.ts'
import type { NodeConfig } from '../../../src/config/schema.ts'
import { workerConfig } from '../../../src/config/worker-plan.ts'
import type { Mesh } from '../../../src/node/mesh.ts'
import { openFailoverMesh } from '../../../src/node/wiring/promotion/failover-mesh.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { reservePorts, type PortRange } from '../../support/free-port-range.ts'
import { silentLogger } from '../../support/silent-logger.ts'

describe('The mesh port of a promoted replica', function () {
  this.timeout(60_000)
  const opened: Mesh[] = []
  let range: PortRange
  let warnings: unknown[]

  beforeEach(async () => {
    range = await reservePorts(3)
    warnings = []
  })

  afterEach(async () => {
    await Promise.all(opened.splice(0).map(mesh => mesh.close()))
    range.release()
  })

  const configWith = (mesh: object) =>
    parseConfig({
      node: { id: 'a' },
      auth: { anonymous: true },
      coordination: { store: 'etcd' },
      mesh: { host: '127.0.0.1', failoverPorts: `${range.first}-${range.first + 2}`, ...mesh },
    })

  /** Returns the advertised addresses, as `host:port`. */
  async function promote(
    config: NodeConfig = configWith({}),
    reserved: readonly number[] = [],
  ): Promise<string[]> {
    const logger = {
      ...silentLogger,
      warn: (_: string, fields?: { event?: unknown }) => warnings.push(fields?.event),
    }
    const ports = { clock: new SystemClock(), random: new SystemRandom(), logger }
    const mesh = await openFailoverMesh(config, reserved, new MemoryStore(ports), ports)
    opened.push(mesh)
    return mesh.transport.self.addresses.map(address =>
      address.replace(/^\/\w+\/(.*)\/tcp\/(\d+).*/, '$1:$2'),
    )
  }

  const local = (offset: number): string => `127.0.0.1:${range.first + offset}`

  it('is the first free one of the range, and a random one once the range is in use', async () => {
    for (const offset of [0, 1, 2]) assert.deepEqual(await promote(), [local(offset)])
    assert.deepEqual(warnings, [])
    const [random = ''] = await promote()
    assert.ok(![0, 1, 2].map(local).includes(random))
    assert.deepEqual(warnings, ['failover.ports-exhausted'])
  })

  it('is never that of a worker, even while the worker is down', async () => {
    const second = workerConfig(configWith({ port: range.first }), 1, '')
    assert.deepEqual(await promote(second, reservedPorts(second, ['a', second.node.id])), [local(2)])
  })

  it('is random with mesh.port 0', async () => {
    assert.notDeepEqual(await promote(configWith({ port: 0 })), [local(0)])
    assert.deepEqual(warnings, [])
  })

  it('is advertised on the hosts of mesh.announce first', async () => {
    const addresses = await promote(configWith({ announce: ['127.0.0.2:7883'] }))
    assert.deepEqual(addresses, [`127.0.0.2:${range.first}`, local(0)])
  })

  it('needs a valid range', () => {
    for (const failoverPorts of ['7999-7950', '0-10', '7950-70000', '7950:7999', ''])
      assert.throws(() => configWith({ failoverPorts }), /mesh\.failoverPorts.*range of ports/)
  })
})
