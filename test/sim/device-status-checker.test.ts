import assert from 'node:assert/strict'
import { check } from '../../sim/checkers/all-checkers.ts'
import type { Outcome, Span } from '../../sim/checkers/checker.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { OutcomeBuilder } from './support/outcome-builder.ts'

const ONLINE = 'pump-1'
const OFFLINE = 'will:pump:2'
const topic = 'status/pump'
const will = { topic, payload: OFFLINE, delaySeconds: 0 }

/** Returns a run in which a subscriber received `payloads` about a device. */
function runWith(
  device: 'connected' | 'absent',
  payloads: readonly string[],
  expirySeconds = 0,
): OutcomeBuilder {
  const run = new OutcomeBuilder()
  const watcher = run.connect('watcher', 'a', 0)
  run.subscribe(watcher, 'status/+', 10)
  const connection = run.connect('pump', 'b', 100, {
    will,
    expirySeconds,
    closedMs: device === 'absent' ? 500 : undefined,
  })
  const publish = run.publish(connection, 1, 110, { topic })
  for (const payload of payloads) run.deliver(watcher, publish, 1000, { payload })
  return run
}

/** `retained` has each node's retained payload. */
function violations(
  run: OutcomeBuilder,
  retained: readonly (string | undefined)[],
  more: Partial<Outcome> = {},
  onExempt?: (exemption: string) => void,
): string {
  const values = retained.map(payload => new Map(payload === undefined ? [] : [[topic, payload]]))
  return check(
    { ...new OutcomeBuilder().build(), deviceStatus: { history: run.history, values }, ...more },
    onExempt,
  )
    .map(({ detail }) => detail)
    .join('\n')
}

/** The will is erased at `atMs`, in a cluster whose nodes held these leases. */
function erasedAt(atMs: number, leases: Span[] = [{ fromMs: 0, toMs: Infinity }]): Partial<Outcome> {
  const node = { name: 'a/1', machine: 'a', isPromoted: false, startedMs: 0, witnessLists: [], granted: [] }
  return { erasedWills: new Map([[OFFLINE, atMs]]), incarnations: [{ ...node, actedMs: [], leases }] }
}

describe('The device status checker', () => {
  it('accepts a connected device that is online, and an absent one that is offline', () => {
    assert.equal(violations(runWith('connected', [OFFLINE, ONLINE]), [ONLINE, ONLINE]), '')
    assert.equal(violations(runWith('absent', [ONLINE, OFFLINE]), [OFFLINE, OFFLINE]), '')
  })

  it('reports a will that reaches a subscriber after the device has returned', () => {
    assert.match(
      violations(runWith('connected', [ONLINE, OFFLINE]), [ONLINE]),
      /but watcher has will:pump:2$/,
    )
  })

  it('reports a subscriber that missed the will, or every message', () => {
    assert.match(violations(runWith('absent', [ONLINE]), [OFFLINE]), /but watcher has pump-1$/)
    assert.match(violations(runWith('absent', []), [OFFLINE]), /but watcher has nothing$/)
  })

  it('reports a wrong or missing retained message on a single node', () => {
    const run = runWith('connected', [ONLINE])
    assert.match(violations(run, [ONLINE, OFFLINE]), /but retained store 1 has will:pump:2$/)
    assert.match(violations(run, [undefined, ONLINE]), /but retained store 0 has nothing$/)
    assert.match(violations(runWith('absent', [OFFLINE]), [ONLINE]), /but retained store 0 has pump-1$/)
  })

  it('does not count an unanswered CONNECT as a return', () => {
    const run = runWith('absent', [OFFLINE])
    run.connect('pump', 'a', 2000, { will, reasonCode: undefined })
    assert.equal(violations(run, [OFFLINE]), '')
  })

  it('exempts an erased will only if its session was clean, and it was neither delivered nor overdue', () => {
    assert.equal(violations(runWith('absent', [ONLINE]), [ONLINE], erasedAt(15_500)), '')
    assert.notEqual(violations(runWith('absent', [ONLINE]), [ONLINE], erasedAt(15_501)), '')
    assert.notEqual(violations(runWith('absent', [ONLINE], 60), [ONLINE], erasedAt(4000)), '')
    assert.notEqual(violations(runWith('absent', [OFFLINE]), [ONLINE], erasedAt(4000)), '')
    assert.notEqual(violations(runWith('connected', [ONLINE]), [OFFLINE], erasedAt(4000)), '')
    assert.notEqual(violations(runWith('absent', [ONLINE]), [ONLINE], { storeReplacedMs: [4000] }), '')
  })

  it('does not count the time without any node towards the deadline of an erased will', () => {
    const leases = [
      { fromMs: 0, toMs: 3500 },
      { fromMs: 45_000, toMs: 90_000 },
      { fromMs: 40_000, toMs: 50_000 },
    ]
    assert.equal(violations(runWith('absent', [ONLINE]), [ONLINE], erasedAt(52_000, leases)), '')
    assert.notEqual(violations(runWith('absent', [ONLINE]), [ONLINE], erasedAt(52_001, leases)), '')
  })

  it('counts one exemption for a device whose will was erased', () => {
    const exemptions: string[] = []
    violations(runWith('absent', [ONLINE]), [ONLINE, ONLINE], erasedAt(4000), name => exemptions.push(name))
    assert.deepEqual(exemptions, ['erased-will'])
  })

  it('counts a will as erased only if neither a process nor the restored store has it', async () => {
    const world = await ClusterWorld.start(1)
    const clean = { cleanStart: true, expirySeconds: 0, willDelaySeconds: 0 }
    await world.connect('restored', 'node-1', clean)
    world.backUpStore()
    await world.connect('erased', 'node-1', clean)
    await world.connect('paused', 'node-2', clean)
    world.node('node-1').crash('killed')
    world.node('node-2').stop()
    world.replaceStore('backup')
    assert.deepEqual([...world.erasedWills.keys()], ['will:erased:2'])
  })

  it('does not mistake an older will of the same client in the restored store for the erased one', async () => {
    const world = await ClusterWorld.start(1)
    const clean = { cleanStart: true, expirySeconds: 0, willDelaySeconds: 0 }
    const first = await world.connect('device', 'node-1', clean)
    first.disableReconnect()
    world.backUpStore()
    await world.connect('device', 'node-1', clean)
    world.node('node-1').crash('killed')
    world.replaceStore('backup')
    assert.deepEqual([...world.erasedWills.keys()], ['will:device:2'])
  })

  it('still checks the subscriber after a clock jump', () => {
    const found = violations(runWith('absent', [ONLINE]), [ONLINE], { clockAheadMs: 501 })
    assert.match(found, /but watcher has pump-1$/)
  })
})
