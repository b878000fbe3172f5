import assert from 'node:assert/strict'
import { Claimant, Rig } from './support/claims-rig.ts'

const CLIENTS = 200

describe('The batching of claims', () => {
  let rig: Rig
  let claimant: Claimant

  beforeEach(async () => {
    rig = new Rig()
    const owner = new Claimant(rig, 'a')
    claimant = new Claimant(rig, 'b')
    claimant.answer = 'consent'
    await rig.enter(owner, 'a', 100)
    await rig.enter(claimant, 'b', 101)
    for (let index = 0; index < CLIENTS; index++) await rig.token(owner, `owned-${index}`)
  })

  /** Returns the claim's duration in virtual ms. A round trip to the store takes 1 ms. */
  async function timedClaim(clientId: string, offeredBy?: string): Promise<number> {
    const startMs = rig.clock.now()
    const request = { clientId, cleanStart: false, expiryIntervalSeconds: 3600, will: undefined, offeredBy }
    assert.equal((await claimant.claims.claim(request)).status, 'claimed')
    return rig.clock.now() - startMs
  }

  /** Starts two claims every 5 ms, and returns the longest duration. */
  async function slowestOf(claim: (index: number) => Promise<number>): Promise<number> {
    const claims: Promise<number>[] = []
    for (let index = 0; index < CLIENTS; index += 2) {
      claims.push(claim(index), claim(index + 1))
      await rig.advance(5)
    }
    return Math.max(...(await rig.settled(Promise.all(claims))))
  }

  it('combines concurrent takeovers, and delays none by more than 60 ms', async () => {
    assert.ok((await slowestOf(index => timedClaim(`owned-${index}`))) <= 63)
    assert.ok(claimant.claims.stats.batches < CLIENTS / 5)
  })

  it('does not delay consecutive takeovers', async () => {
    const takeOverInTurn = async (): Promise<void> => {
      for (let index = 0; index < CLIENTS; index++) assert.equal(await timedClaim(`owned-${index}`), 2)
    }
    await rig.settled(takeOverInTurn())
  })

  it('does not delay new sessions while none migrates', async () => {
    assert.equal(await slowestOf(index => timedClaim(`new-${index}`)), 1)
  })

  it('does not delay a drain whose clients reconnect meanwhile', async () => {
    assert.equal(await slowestOf(index => timedClaim(`owned-${index}`, index % 2 === 0 ? 'a' : undefined)), 2)
  })
})
