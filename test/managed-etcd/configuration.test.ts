import assert from 'node:assert/strict'
import { votersOf } from '../../src/config/etcd-voters.ts'
import { heapShare } from '../../src/config/heap-share.ts'
import { parseConfig } from '../../src/config/parse-config.ts'

const files = { caFile: 'ca.pem', certFile: 'node.pem', keyFile: 'node.key' }
const voters = ['a=10.0.0.1', 'b=[fd00::2]:4000', 'c=broker-c.example']

function parse(managed: object, etcd: object = files, store: 'etcd' | 'embedded' = 'etcd') {
  const coordination = { store, etcd: { ...etcd, managed: { voters, ...managed } } }
  return parseConfig({ node: { dataDir: '/data' }, coordination }).coordination.etcd
}

describe('coordination.etcd.managed', () => {
  it('derives the endpoints and the peer URLs from the voters', () => {
    const etcd = parse({ peerPort: 5000 })
    assert.deepEqual(etcd.endpoints, [
      'https://10.0.0.1:2379',
      'https://[fd00::2]:4000',
      'https://broker-c.example:2379',
    ])
    assert.deepEqual(
      votersOf(etcd).map(({ peerPort }) => peerPort),
      [5000, 4001, 5000],
    )
  })

  it('leaves memory to etcd on a voter and its workers, unless the operator has set the heap limit', () => {
    const heapGib = (id: string, memoryGib: number, nodeOptions = '', etcd = {}): number => {
      const coordination = { store: 'etcd', etcd: { ...files, ...etcd, managed: { voters } } } as const
      const config = parseConfig({ coordination })
      const share = heapShare({ ...config, node: { ...config.node, id } }, memoryGib * 2 ** 30, nodeOptions)
      return Math.round(memoryGib * 0.75 * share)
    }
    assert.equal(heapGib('a', 4), 2)
    assert.equal(heapGib('a.w1', 64), 46)
    assert.equal(heapGib('a', 64, '', { quotaBytes: 8 * 2 ** 30 }), 40)
    assert.equal(heapGib('d', 4), 3)
    assert.equal(heapGib('a', 4, '--max-old-space-size=3072'), 3)
  })

  it('requires mTLS unless every voter is on loopback', () => {
    const local = { voters: ['a=127.0.0.1', 'b=127.0.0.2', 'c=localhost:4000'] }
    assert.equal(parse(local, {}).endpoints[0], 'http://127.0.0.1:2379')
    assert.throws(() => parse(local, { caFile: 'ca.pem' }), /certFile: is required/)
    assert.throws(() => parse({}, {}), /caFile: is required.*grapevine etcd certs/)
  })

  it('refuses malformed, repeated and too few voters', () => {
    const withThird = (third: string) => () => parse({ voters: [...voters.slice(0, 2), third] })
    for (const third of [
      'c',
      'c=',
      '=h',
      'c=10.0.0',
      'c=0.0.0.0',
      'c=h:0',
      'c=h:65535',
      'c=https://h',
      'c/..=h',
    ])
      assert.throws(withThird(third), /expected NODE=HOST/, third)
    for (const third of ['a=10.0.0.3', 'c=10.0.0.1', 'c=10.0.0.1:2380'])
      assert.throws(withThird(third), /occurs twice/, third)
    assert.throws(() => parse({ voters: voters.slice(1) }), /3 or 5 nodes, got 2/)
  })

  it('refuses settings that contradict it', () => {
    assert.throws(() => parse({}, files, 'embedded'), /coordination.store: must be etcd/)
    assert.throws(() => parse({}, { ...files, username: 'u' }), /has no users/)
    for (const dataDir of ['/data', '/data/store'])
      assert.throws(() => parse({ dataDir }), /outside node.dataDir/)
    for (const dataDir of ['/data/etcd', '/data-etcd'])
      assert.equal(parse({ dataDir }).managed.dataDir, dataDir)
  })
})
