import assert from 'node:assert/strict'
import { checkFindings } from '../../../src/health/health-report.ts'
import { brokerReadiness } from '../../../src/node/operator/broker-readiness.ts'

type View = Parameters<typeof brokerReadiness>[0]

describe('brokerReadiness', () => {
  const well: View = {
    isOwner: true,
    isOnPeerLeases: false,
    isIsolated: false,
    phase: 'serving',
    meshObstacle: undefined,
    interest: { missing: [], unheard: [] },
    retained: { progress: undefined, isSynchronized: true, clockComplaints: [] },
    othersCount: 2,
    storeRefusal: undefined,
    storeError: undefined,
    shortage: undefined,
  }
  const failing = (view: Partial<View>): string[] =>
    brokerReadiness({ ...well, ...view })
      .filter(({ ok }) => !ok)
      .map(({ name, detail }) => `${name}: ${detail}`)

  it('passes every check for a healthy serving node', () => {
    assert.deepEqual(failing({}), [])
  })

  for (const [kind, view] of Object.entries<Partial<View>>({
    'etcd-unreachable': { isOnPeerLeases: true },
    'etcd-refusing': { isOnPeerLeases: true, storeRefusal: 'permission denied' },
    'node-suspended': { isOwner: false },
    shortage: { shortage: 'full' },
    'disk-stalled': { shortage: 'full', storeError: 'stalled' },
    'clock-ahead': { clockSkew: { aheadMs: 700 } },
    'clock-behind': { clockSkew: { aheadMs: -700 } },
    'not-ready': { phase: 'joining' },
  }))
    it(`diagnoses ${kind}, however its checks are worded`, () => {
      const checks = brokerReadiness({ ...well, ...view }).map(check => ({ ...check, name: '', detail: '' }))
      assert.deepEqual(
        checkFindings(checks).map(finding => finding.kind),
        [kind],
      )
    })

  it('reports a node whose stamps are refused as both ahead and not ready', () => {
    const retained = { ...well.retained, clockComplaints: [{ nodeId: 'b', aheadMs: 700 }] }
    const findings = checkFindings(brokerReadiness({ ...well, othersCount: 1, retained }))
    assert.deepEqual(
      findings.map(({ kind }) => kind),
      ['clock-ahead', 'not-ready'],
    )
  })

  it('stays ready on peer leases, and reports them', () => {
    const [coordination] = brokerReadiness({ ...well, isOnPeerLeases: true })
    assert.equal(coordination?.ok, true)
    assert.match(coordination.detail, /peer leases from all other members/)
    assert.equal(coordination.warns, true)
  })

  it('fails, with the reason, while the coordination store rejects requests', () => {
    const [coordination] = failing({ storeRefusal: 'permission denied: grant the user readwrite' })
    assert.match(coordination ?? '', /^coordination: .*new sessions are refused: permission denied: grant/)
  })

  it('fails the clock check when both other members find this node’s clock ahead, but not when only one does', () => {
    const complaint = (nodeId: string): { nodeId: string; aheadMs: number } => ({ nodeId, aheadMs: 700 })
    assert.deepEqual(
      failing({ retained: { progress: undefined, isSynchronized: true, clockComplaints: [complaint('b')] } }),
      [],
    )
    const clockComplaints = [complaint('b'), complaint('c')]
    const [clock] = failing({ retained: { progress: undefined, isSynchronized: true, clockComplaints } })
    assert.match(clock ?? '', /^clock: .*700 ms ahead of b, 700 ms ahead of c.*NTP/)
  })

  it('names only the members that the subscription exchange waits for', () => {
    const detailOf = (missing: string[], unheard: string[]): string | undefined =>
      failing({ phase: 'joining', interest: { missing, unheard } })[0]
    assert.equal(detailOf(['b'], []), 'interest: waiting for subscriptions from [b]')
    assert.equal(detailOf([], ['c']), 'interest: waiting for [c] to confirm the subscriptions of this node')
    assert.equal(detailOf([], []), 'interest: no subscriptions are outstanding, but this node is not serving')
    assert.equal(
      detailOf(['b', 'c'], ['c']),
      'interest: waiting for subscriptions from [b, c] and for [c] to confirm the subscriptions of this node',
    )
  })

  it('waits for retained-message synchronization only until the node serves', () => {
    const retained = { progress: undefined, isSynchronized: false, clockComplaints: [] }
    assert.match(failing({ retained, phase: 'joining' }).join('\n'), /^retained: /m)
    assert.deepEqual(failing({ retained }), [])
  })

  it('stays ready during a storage shortage and describes it in the storage check', () => {
    const shortage = 'the disk has 3 MiB left'
    assert.deepEqual(failing({ shortage }), [])
    const storage = brokerReadiness({ ...well, shortage }).find(({ name }) => name === 'storage')
    assert.match(storage?.detail ?? '', /not storing new data: the disk has 3 MiB left/)
  })

  it('stays ready with a lagging replica and reports since when; omits the check without replication', () => {
    const copyOf = (replica: View['replica']): string | undefined =>
      brokerReadiness({ ...well, replica }).find(({ name }) => name === 'copy')?.detail
    assert.deepEqual(failing({ replica: { at: 'b', behindSinceMs: 0 } }), [])
    assert.match(copyOf({ at: 'b', behindSinceMs: 0 }) ?? '', /warning: .* 1970-01-01T00.*the replica on b/)
    assert.match(copyOf({ behindSinceMs: 0 }) ?? '', /warning: .*no member on another machine/)
    assert.equal(copyOf({ at: 'b' }), 'the replica on b is in sync')
    assert.equal(copyOf(undefined), undefined)
  })
})
