import assert from 'node:assert/strict'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { ReplicationLab, OWNER_KEYS } from './replication-lab.ts'

describe('A replica of a node’s store', function () {
  this.timeout(60_000)

  it('receives existing and later data, but not retained messages', async () => {
    const lab = await ReplicationLab.begin(new SeededRandom(1))
    lab.put('session/a/0', 'old')
    await lab.advance(50)
    await lab.link()
    await lab.advance(50)
    assert.equal(lab.replicaValue('session/a/0'), 'old')
    assert.ok(lab.isInSync)
    lab.put('session/a/0', 'new')
    lab.put('retained/t', 'is everywhere anyway')
    await lab.advance(50)
    assert.deepEqual([lab.replicaValue('session/a/0'), lab.replicaValue('retained/t')], ['new', undefined])
  })

  it("delays the owner's commit of a batch until the replica has stored it", async () => {
    const lab = await ReplicationLab.begin(new SeededRandom(2))
    await lab.link()
    await lab.advance(50)
    lab.followerDisk.writeMs = 200
    const sequence = lab.put('session/a/0', 'x')
    await lab.advance(20)
    assert.equal(lab.own('session/a/0'), 'x')
    assert.ok(lab.committed < sequence)
    await lab.advance(2000)
    assert.equal(lab.committed, sequence)
  })

  it("delays the owner's read of a new value until the replica has stored it", async () => {
    const lab = await ReplicationLab.begin(new SeededRandom(4))
    await lab.link()
    await lab.advance(50)
    lab.followerDisk.writeMs = 200
    const sequence = lab.put('session/a/0', 'x')
    await lab.advance(20)
    let seenAt = 0
    const reading = lab.read('session/a/0').then(value => {
      seenAt = lab.committed
      return value
    })
    await lab.advance(2000)
    assert.equal(await reading, 'x')
    assert.equal(seenAt, sequence)
  })

  it('drops out of sync when its link is down for longer than the lag limit, and is in sync again once it catches up', async () => {
    const lab = await ReplicationLab.begin(new SeededRandom(3))
    await lab.link()
    await lab.advance(50)
    lab.cut()
    const sequence = lab.put('session/a/0', 'x')
    await lab.advance(900)
    assert.ok(lab.committed < sequence && lab.isInSync)
    await lab.advance(1500)
    assert.equal(lab.committed, sequence)
    assert.ok(!lab.isInSync)
    await lab.link()
    await lab.advance(200)
    assert.ok(lab.isInSync)
    assert.equal(lab.replicaValue('session/a/0'), 'x')
  })

  it('is in sync again without a further write if it catches up while it is being recorded as out of sync', async () => {
    const lab = await syncedLab()
    lab.recordDelayMs = 3000
    lab.cut()
    lab.put('session/a/0', 'x')
    await lab.advance(1500)
    await lab.link(200)
    assert.deepEqual([lab.replicaValue('session/a/0'), lab.isInSync], ['x', true])
    await lab.advance(3000)
    assert.ok(!lab.isInSync)
    await lab.advance(3000)
    assert.ok(lab.isInSync)
  })

  it("is in sync again once it catches up, even if the owner's last write is to a key that is never replicated", async () => {
    const lab = await syncedLab()
    lab.cut()
    lab.put('session/a/0', 'x')
    await lab.advance(2500)
    lab.put('retained/t', 'y')
    await lab.advance(50)
    assert.ok(!lab.isInSync)
    await lab.link(200)
    assert.ok(lab.isInSync)
  })

  it('delays a commit by at most about the lag limit when its link fails shortly after a confirmed write', async () => {
    const lab = await ReplicationLab.begin(new SeededRandom(3))
    await lab.link()
    await lab.advance(2000)
    lab.put('session/a/0', 'confirmed')
    await lab.advance(100)
    lab.cut()
    const sequence = lab.put('session/a/0', 'x')
    await lab.advance(1200)
    assert.equal(lab.committed, sequence)
  })

  it("is created without a restart once its host's full disk has space again", async () => {
    const lab = await ReplicationLab.begin(new SeededRandom(6))
    lab.isFull = true
    await lab.link()
    lab.put('session/a/0', 'x')
    await lab.advance(60_000)
    assert.ok(!lab.isInSync)
    lab.isFull = false
    await lab.advance(31_000)
    assert.ok(lab.isInSync)
    assert.equal(lab.replicaValue('session/a/0'), 'x')
  })

  it('completes its initial sync without a disconnect while the owner writes continuously', async () => {
    const lab = await ReplicationLab.begin(new SeededRandom(5))
    lab.isBusy = true
    await lab.link()
    await lab.advance(50)
    assert.ok(lab.isInSync)
    const written = lab.own('session/busy')
    await lab.advance(50)
    assert.notEqual(lab.own('session/busy'), written)
    lab.isBusy = false
    await lab.advance(50)
    assert.ok(lab.isInSync)
    assert.equal(lab.replicaValue('session/busy'), lab.own('session/busy'))
    assert.deepEqual(lab.disconnects, [])
  })

  it('drops out of sync when its disk fails, delays commits only briefly, and catches up once the disk works again', async () => {
    const lab = await syncedLab()
    lab.isFull = lab.followerDisk.isFull = true
    const sequence = lab.put('session/a/0', 'x')
    await lab.advance(2500)
    assert.deepEqual([lab.committed, lab.isInSync], [sequence, false])
    lab.isFull = lab.followerDisk.isFull = false
    lab.put('session/b/0', 'y')
    await lab.advance(50)
    await lab.link()
    await lab.advance(31_000)
    assert.deepEqual([lab.replicaValue('session/a/0'), lab.isInSync], ['x', true])
  })

  for (const [what, lie] of [
    ['commit groups that were never sent', { number: 1000 }],
    ['commit groups of another incarnation', { incarnation: 77, number: 1 }],
  ] as const) {
    it(`is not trusted when it claims to have ${what}`, async () => {
      const lab = await syncedLab()
      lab.followerDisk.writeMs = 200
      const sequence = lab.put('session/a/0', 'x')
      lab.claim(lie)
      await lab.advance(20)
      assert.ok(lab.committed < sequence)
      await lab.advance(5000)
      assert.deepEqual([lab.committed, lab.replicaValue('session/a/0'), lab.isInSync], [sequence, 'x', true])
    })
  }

  it('neither applies nor confirms changes while its host is stopping', async () => {
    const lab = await syncedLab()
    lab.closeFollower()
    const sequence = lab.put('session/a/0', 'x')
    await lab.advance(100)
    assert.ok(lab.committed < sequence)
    assert.deepEqual([lab.replicaValue('session/a/0'), lab.disconnects], [undefined, []])
  })

  it('ignores a commit group that is older than its current state', async () => {
    const lab = await syncedLab()
    const older = lab.put('session/a/0', 'old')
    lab.put('session/a/0', 'new')
    await lab.advance(50)
    lab.sendGroup(older, 'session/a/0', 'old')
    await lab.advance(50)
    assert.equal(lab.replicaValue('session/a/0'), 'new')
  })

  it('discards data left by another cluster, even if the incarnation and commit group numbers match', async () => {
    const foreign = await syncedLab()
    foreign.put('session/stranger/0', 'x')
    await foreign.advance(50)
    const lab = await ReplicationLab.begin(new SeededRandom(8))
    lab.put('session/a/0', 'ours')
    for (const [key, value] of foreign.followerDisk.entries) lab.followerDisk.entries.set(key, value)
    await lab.restartFollower(false)
    await lab.advance(200)
    assert.deepEqual(
      [lab.replicaValue('session/stranger/0'), lab.replicaValue('session/a/0'), lab.isInSync],
      [undefined, 'ours', true],
    )
  })

  it('discards a commit group that its owner lost in a crash, and accepts the next group with that number', async () => {
    const lab = await syncedLab()
    lab.ownerDisk.writeMs = 10_000
    const number = lab.put('session/a/0', 'never acknowledged')
    lab.sendUncommitted()
    await lab.advance(50)
    assert.deepEqual(
      [lab.replicaValue('session/a/0'), lab.own('session/a/0')],
      ['never acknowledged', undefined],
    )
    lab.ownerDisk.crash()
    lab.ownerDisk.entries.clear()
    lab.ownerDisk.writeMs = 1
    await lab.restartOwner()
    assert.equal(lab.put('session/b/0', 'another'), number)
    await lab.advance(200)
    assert.deepEqual(
      [lab.replicaValue('session/a/0'), lab.replicaValue('session/b/0'), lab.committed],
      [undefined, 'another', number],
    )
  })

  it('gets a new name after its host loses power, and recovers the lost writes', async () => {
    const lab = await syncedLab()
    const nameOf = (): unknown => (JSON.parse(lab.replicaValue('copy') ?? '') as { name: string }).name
    const name = nameOf()
    lab.syncFollower()
    lab.put('session/a/0', 'x')
    await lab.advance(50)
    await lab.restartFollower(true)
    await lab.advance(200)
    assert.notEqual(nameOf(), name)
    assert.equal(lab.replicaValue('session/a/0'), 'x')
  })

  it('does not keep a new key that was created and deleted at various points during a resync', async () => {
    for (let cameMs = 0; cameMs < 8; cameMs++)
      for (let stayedMs = 0; stayedMs < 8; stayedMs++) {
        const lab = await ReplicationLab.begin(new SeededRandom(7))
        await lab.link(cameMs)
        lab.put('session/a/0', 'x', true)
        await lab.advance(stayedMs)
        lab.delete('session/a/0')
        await lab.advance(200)
        assert.deepEqual(
          [lab.replicaValue('session/a/0'), lab.isInSync],
          [undefined, true],
          `${cameMs} + ${stayedMs} ms`,
        )
      }
  })

  /** The faults produce a replica ahead of its owner, unconfirmed updates of the replica record, power loss, and key churn during a resync. */
  it('contains every committed write whenever it is eligible for failover, under random faults', async () => {
    for (let seed = 1; seed <= 80; seed++) await runAtRandom(seed)
  })
})

async function syncedLab(): Promise<ReplicationLab> {
  const lab = await ReplicationLab.begin(new SeededRandom(7))
  await lab.link()
  await lab.advance(200)
  assert.ok(lab.isInSync)
  return lab
}

async function runAtRandom(seed: number): Promise<void> {
  const random = new SeededRandom(seed)
  const lab = await ReplicationLab.begin(random)
  await lab.link()
  lab.isBusy = seed % 3 === 0
  for (let step = 0; step < 400; step++) {
    const lot = random.fraction()
    if (lot < 0.7) {
      const key = OWNER_KEYS[random.uint32() % OWNER_KEYS.length] as string
      if (random.fraction() < 0.6) lab.put(key, `${seed}.${step}`, random.fraction() < 0.3)
      else lab.delete(key)
    } else if (lot < 0.73) lab.cut()
    else if (lot < 0.78) await lab.link()
    else if (lot < 0.81) await lab.restartOwner({ isMachine: random.fraction() < 0.1 })
    else if (lot < 0.82) await lab.restartFollower(random.fraction() < 0.3)
    else if (lot < 0.84) lab.followerDisk.writeMs = random.fraction() < 0.5 ? 100 : 1
    else if (lot < 0.86) lab.ownerDisk.writeMs = random.fraction() < 0.5 ? 100 : 1
    else await lab.advance(random.fraction() < 0.1 ? 1500 : random.fraction() * 20)
    lab.check(`seed ${seed}, step ${step}`)
  }
}
