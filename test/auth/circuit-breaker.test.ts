import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CircuitBreaker, type BreakerClient } from '../../src/auth/circuit-breaker.ts'

describe('CircuitBreaker', () => {
  let clock: VirtualClock
  let breaker: CircuitBreaker

  beforeEach(() => {
    clock = new VirtualClock()
    breaker = new CircuitBreaker(clock)
  })

  const device = (index: number, traits: Partial<BreakerClient> = {}): BreakerClient => ({
    clientId: `client-${index}`,
    username: `user-${index}`,
    remote: `10.0.0.${index}:1000`,
    ...traits,
  })
  const fleet = (count: number, traits?: Partial<BreakerClient>): BreakerClient[] =>
    Array.from({ length: count }, (_, index) => device(index, traits))

  /** Lets every admitted request fail, and returns their number. */
  function fail(clients: readonly BreakerClient[]): number {
    return clients.filter(client => {
      const isAdmitted = breaker.admit(client)
      if (isAdmitted) breaker.noteFailure(client)
      return isAdmitted
    }).length
  }

  for (const [what, traits] of [
    ['their own user names and addresses', {}],
    ['one address', { remote: '10.0.0.1:1000' }],
    ['no user name', { username: undefined }],
  ] as const)
    it(`opens in an outage for clients with ${what}, probes, and closes on a response`, async () => {
      const clients = fleet(100, traits)
      assert.equal(fail(clients), 5 + 1)
      await clock.advance(5000)
      assert.equal(fail(clients), 2)
      breaker.noteResponse(device(0))
      assert.ok(clients.every(client => breaker.admit(client)))
    })

  const alike = { username: 'fleet', remote: '10.0.0.1:1000' }

  it('admits a fleet with one user name and address while one device fails with ever new client ids', async () => {
    for (let index = 0; index < 1000; index++) {
      fail([device(index, alike)])
      await clock.advance(250)
    }
    assert.ok(
      Array.from({ length: 10 }, (_, index) => device(-1 - index, alike)).every(each => breaker.admit(each)),
    )
  })

  it('limits the requests of such a fleet in an outage', () => {
    assert.equal(fail(fleet(1000, alike)), 5 + 32)
  })

  it('opens in an outage for connections that it has served', () => {
    const clients = fleet(100, alike)
    for (const client of clients) breaker.noteResponse(client)
    assert.equal(fail(clients), 5 + 1)
  })

  for (const [trait, value] of Object.entries({ clientId: 'odd', username: 'odd', remote: '10.0.1.1:1000' }))
    it(`stays closed for others while all failing clients have the same ${trait}`, () => {
      assert.ok(fail(fleet(100, { [trait]: value })) <= 6)
      assert.ok([device(200), device(201)].every(client => breaker.admit(client)))
    })

  it('stays closed for a served connection while only new ones fail', () => {
    const served = device(200)
    breaker.noteResponse(served)
    fail(fleet(100))
    assert.equal(breaker.admit(served), true)
  })

  it('keeps a probe for other clients while those that have failed retry', async () => {
    fail(fleet(6))
    await clock.advance(5000)
    fail(fleet(6))
    assert.equal(breaker.admit(device(200)), true)
  })
})
