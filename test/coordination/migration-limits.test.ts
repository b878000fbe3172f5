import assert from 'node:assert/strict'
import { REQUESTS_IN_FLIGHT_MAX } from '../../coordination/transfer/session-transfer-claimant.ts'
import { SimCluster, type SimNode } from './support/sim-cluster.ts'

const CLIENTS = Array.from({ length: 500 }, (_, i) => `device-${i}`)

describe('many sessions that leave one node at once', () => {
  let cluster: SimCluster
  let owner: SimNode
  let claimant: SimNode

  beforeEach(async () => {
    cluster = new SimCluster()
    owner = cluster.create('a')
    claimant = cluster.create('b')
    await cluster.settled(Promise.all([owner.join(), claimant.join()]))
    await cluster.settled(Promise.all(CLIENTS.map(clientId => owner.claim(clientId))))
    await cluster.advance(1000)
  })

  it('are requested a window at a time, and all arrive', async () => {
    const unanswered: (() => void)[] = []
    owner.sessions.held.whenWillSettled = (_, consent) => void unanswered.push(consent)
    const claims = Promise.all(CLIENTS.map(clientId => claimant.claim(clientId)))
    await cluster.advance(1000)
    assert.equal(unanswered.length, REQUESTS_IN_FLIGHT_MAX)

    while (unanswered.length > 0) {
      for (const consent of unanswered.splice(0)) consent()
      await cluster.advance(200)
    }
    const answers = await cluster.settled(claims)
    assert.deepEqual(new Set(answers.map(({ status }) => status)), new Set(['claimed']))
  })

  it('are requested newest first after a long wait, and not for clients that have left', async () => {
    const requested = new Map<string, () => void>()
    owner.sessions.held.whenWillSettled = (clientId, consent) => void requested.set(clientId, consent)
    const left = new Set<string>()
    for (const clientId of CLIENTS)
      void claimant.claim(clientId, { attempt: () => ({ isAbandoned: left.has(clientId), connectAtMs: 0 }) })
    await cluster.advance(2000)
    left.add('device-499')
    requested.get('device-0')?.()
    await cluster.advance(200)
    assert.deepEqual([...requested.keys()].slice(REQUESTS_IN_FLIGHT_MAX), ['device-498'])
  })

  it('are requested in smaller windows in a larger cluster', async () => {
    await cluster.settled(Promise.all(['c', 'd', 'e'].map(nodeId => cluster.create(nodeId).join())))
    await cluster.advance(1000)
    let unanswered = 0
    owner.sessions.held.whenWillSettled = () => unanswered++
    for (const clientId of CLIENTS) void claimant.claim(clientId)
    await cluster.advance(1000)
    assert.equal(unanswered, 64)
  })

  it('are looked up in the coordination store in batches, one at a time', async () => {
    await cluster.settled(Promise.all(CLIENTS.map(clientId => claimant.claim(clientId))))
    const transact = owner.store.transact.bind(owner.store)
    let requests = 0
    let inFlight = 0
    let inFlightMax = 0
    owner.store.transact = transaction => {
      requests++
      inFlightMax = Math.max(inFlightMax, ++inFlight)
      return transact(transaction).finally(() => inFlight--)
    }

    const { outcomes } = owner.coordinator.ownership.transfer
    const found = await cluster.settled(Promise.all(CLIENTS.map(clientId => outcomes.find(clientId))))
    assert.deepEqual(new Set(found.map(({ outcome }) => outcome)), new Set(['moved']))
    assert.deepEqual([requests, inFlightMax], [6, 1])
  })
})
