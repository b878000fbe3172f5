import assert from 'node:assert/strict'
import type { QueueOptions } from '../../../core/ports/queues.ts'
import { STORE } from '../../../sim/world/network-conditions.ts'
import { configSchema, type NodeConfigInput } from '../../../src/config/schema.ts'
import type { BrokerNode } from '../../../src/node/broker-node.ts'
import { ConfigFollower } from '../../../src/node/wiring/configured/config-follower.ts'
import { configuredQueuesOf } from '../../../src/node/wiring/configured/queue-definitions.ts'
import { compileRules } from '../../../src/rules/pipeline/rule-set.ts'
import { silentLogger } from '../../support/silent-logger.ts'
import { ClusterWorld } from '../support/cluster-world.ts'

const STEP_MS = 10

/** A file whose queue and rule both have this filter. */
const fileOf = (filter: string, queue: object = {}): NodeConfigInput => ({
  queues: { declared: [{ name: 'jobs', filters: [filter], ...queue }] },
  rules: [{ name: 'guard', filters: [`guarded/${filter}`], drop: true }],
})

class Rollout {
  world!: ClusterWorld
  /** What each node's data directory has recorded, by node index. */
  readonly records: (string | undefined)[] = []
  readonly #files: (NodeConfigInput | undefined)[] = []
  readonly #followers: ConfigFollower[] = []

  /** Starts three nodes with the file `v1`. As release 0.7.0, they store no history, and record only names. */
  static async start(release: '0.7.0' | 'current' = 'current'): Promise<Rollout> {
    const rollout = new Rollout()
    const config = configSchema.parse(fileOf('v1'))
    const isOld = release === '0.7.0'
    const queues: QueueOptions[] = isOld ? config.queues.declared : configuredQueuesOf(config)
    if (isOld) rollout.records.push('jobs', 'jobs', 'jobs')
    else rollout.#files.push(fileOf('v1'), fileOf('v1'), fileOf('v1'))
    await ClusterWorld.start(1, { queues }, world => {
      rollout.world = world
      world.compileRules = compileRules
      world.onProcess = broker => rollout.#follow(broker)
    })
    if (isOld) await rollout.run(({ rules }) => rules!.follow(() => ({ rules: config.rules })))
    return rollout
  }

  get features(): BrokerNode['features'] {
    return this.world.nodes[0]!.broker!.features
  }

  /** The filters of the queue and of the rule. */
  get inForce(): string {
    const { queues, rules } = this.features
    return [queues.records.get('jobs')?.filters, ...rules!.list.rules.map(({ filters }) => filters)].join(' ')
  }

  warningsOf(index: number): string {
    return this.#followers
      [index]!.warnings()
      .map(({ detail }) => detail)
      .join('\n')
  }

  async run(change: (features: BrokerNode['features']) => Promise<unknown>): Promise<void> {
    const done = change(this.features)
    await this.world.clock.advance(200)
    await done
  }

  async deleteQueue(): Promise<void> {
    await this.run(({ queues }) => queues.delete('jobs'))
  }

  /** Returns as soon as the node is ready. */
  async restart(index: number, file = this.#files[index]): Promise<void> {
    const node = this.world.nodes[index]!
    this.#files[index] = file
    Object.assign(this.world, { queues: configuredQueuesOf(configSchema.parse(file)) })
    node.crash('restart')
    for (let waitedMs = 0; !node.isReady; waitedMs += STEP_MS) {
      assert(waitedMs < 60_000, 'the node has not become ready')
      await this.world.clock.advance(STEP_MS)
    }
  }

  async publish(index: number, topic: string, count = 1): Promise<void> {
    const client = await this.world.connect('publisher', this.world.nodes[index]!.nodeId)
    for (let sent = 0; sent < count; sent++) assert(client.publish(topic, 1))
    await this.world.clock.advance(500)
    client.disconnect(true)
  }

  get partitions() {
    return this.world.nodes.flatMap(({ broker }) => broker?.features.queues.here() ?? [])
  }

  #follow(broker: BrokerNode): void {
    const index = this.world.nodes.findIndex(node => node.broker === broker)
    if (this.#files[index] === undefined) return
    const config = configSchema.parse(this.#files[index])
    const record = {
      read: () => Promise.resolve(this.records[index]),
      write: (text: string | undefined) => Promise.resolve(void (this.records[index] = text)),
    }
    const follower = new ConfigFollower(
      { queues: configuredQueuesOf(config), rules: config.rules, reportsDrift: true },
      {
        clock: this.world.nodes[index]!.process!.clock,
        logger: silentLogger,
        features: broker.features,
        record,
        partitions: () => Promise.resolve(this.partitions),
      },
    )
    this.#followers[index] = follower
    broker.addFeature(follower)
  }
}

describe('the rollout of an edited configuration file', () => {
  it('is in effect on the owner of the queue when the first node is ready, even if the owner learns of it late', async () => {
    const rollout = await Rollout.start()
    const { world } = rollout
    const owner = world.node(rollout.partitions[0]!.nodeId)
    const other = world.nodes.findIndex(node => node !== owner)
    const delayWatches = (): void => {
      owner.setWatching(false)
      world.clock.schedule(2000, () => owner.setWatching(true))
    }
    const follow = world.onProcess
    world.onProcess = broker => {
      broker.addFeature({ start: delayWatches, stop: () => undefined })
      follow(broker)
    }
    await rollout.restart(other, fileOf('v2'))
    assert.partialDeepStrictEqual(rollout.partitions, [{ revision: 1, isRouted: true }])
    assert.equal(rollout.inForce, 'v2 guarded/v2')
    assert.equal(rollout.warningsOf(other), '')
  })

  it('is in effect when a node that configures only rules begins to serve', async () => {
    const rollout = await Rollout.start()
    rollout.world.conditions.slow(rollout.world.nodes[0]!.nodeId, STORE, 200)
    rollout.records[0] = undefined
    await rollout.restart(0, { ...fileOf('v2'), queues: {} })
    assert.equal(rollout.inForce, 'v1 guarded/v2')
  })

  it('is not undone by a node with an older file, even if its disk is empty or its file has changed too', async () => {
    const rollout = await Rollout.start()
    await rollout.restart(0, fileOf('v2'))
    await rollout.restart(1)
    assert.match(rollout.warningsOf(1), /^the rules differ .* newer configuration.*\nqueue jobs .* newer/)
    assert.doesNotMatch(rollout.warningsOf(1), /run grapevine/, 'a command would undo the edit')
    rollout.records[2] = undefined
    await rollout.restart(2)
    assert.equal(rollout.inForce, 'v2 guarded/v2')

    await rollout.restart(0, fileOf('v3'))
    await rollout.restart(1, fileOf('v2'))
    assert.equal(rollout.inForce, 'v3 guarded/v3')
  })

  it('can begin on a node with an empty disk, be rolled back, and be repeated', async () => {
    const rollout = await Rollout.start()
    rollout.records[0] = undefined
    await rollout.restart(0, fileOf('v2'))
    assert.equal(rollout.inForce, 'v2 guarded/v2')
    await rollout.restart(1, fileOf('v2'))
    await rollout.restart(0, fileOf('v1'))
    await rollout.restart(1)
    assert.equal(rollout.inForce, 'v1 guarded/v1')
    await rollout.restart(2, fileOf('v2'))
    assert.equal(rollout.inForce, 'v2 guarded/v2')
  })

  it('does not repeat an edit that was reverted through the admin API', async () => {
    const rollout = await Rollout.start()
    const { rules: original } = rollout.features.rules!.list
    await rollout.restart(0, fileOf('v2'))
    await rollout.run(({ queues, rules }) =>
      Promise.all([queues.update('jobs', { filters: ['v1'] }), rules!.apply(original)]),
    )
    await rollout.restart(1, fileOf('v2'))
    assert.equal(rollout.inForce, 'v1 guarded/v1')
    assert.match(rollout.warningsOf(1), /admin API.*\n.*admin API/)
  })

  it('removes a rule for good, and takes a node that never had rules for no removal', async () => {
    const rollout = await Rollout.start()
    const withoutRules = { ...fileOf('v1'), rules: [] }
    rollout.records[1] = undefined
    await rollout.restart(1, withoutRules)
    assert.equal(rollout.inForce, 'v1 guarded/v1')
    await rollout.restart(0, withoutRules)
    await rollout.restart(2)
    assert.equal(rollout.inForce, 'v1')
  })

  it('refuses rules that would exceed the limit together with those from the admin API', async () => {
    const rollout = await Rollout.start()
    const ruleOf = (name: string) => ({ name, filters: [name], drop: true as const })
    const added = Array.from({ length: 199 }, (_, index) => ruleOf(`api-${index}`))
    await rollout.run(({ rules }) => rules!.apply([...rules!.list.rules, ...added]))
    await rollout.restart(0, { ...fileOf('v1'), rules: [ruleOf('first'), ruleOf('second')] })
    assert.equal(rollout.features.rules!.list.rules.length, 200)
    assert.match(rollout.warningsOf(0), /invalid together with the rules from the admin API/)
  })

  it('resizes a queue with its messages, and goes on following the file', async () => {
    const rollout = await Rollout.start()
    await rollout.publish(0, 'v1', 3)
    await rollout.restart(0, fileOf('v2', { partitions: 2 }))
    await rollout.restart(0, fileOf('v3', { partitions: 2 }))
    await rollout.world.clock.advance(2000)
    assert.partialDeepStrictEqual(rollout.features.queues.records.get('jobs'), {
      partitions: 2,
      filters: ['v3'],
    })
    assert.equal(
      rollout.partitions.reduce((sum, { messages }) => sum + messages, 0),
      3,
    )
  })

  it('refuses as a whole an edit that needs a new queue, and applies the corrected file', async () => {
    const rollout = await Rollout.start()
    await rollout.restart(0, fileOf('v2', { ordered: true }))
    assert.equal(rollout.inForce, 'v1 guarded/v2')
    assert.match(
      rollout.warningsOf(0),
      /queues delete jobs \(which discards its messages\) and create it again/,
    )
    await rollout.restart(0, fileOf('v2'))
    assert.equal(rollout.inForce, 'v2 guarded/v2')
  })

  it('lowers a limit once the unreachable owner has reported that its messages fit', async () => {
    const rollout = await Rollout.start()
    const { nodes, clock } = rollout.world
    const owner = rollout.world.node(rollout.partitions[0]!.nodeId)
    const other = nodes.findIndex(node => node !== owner)
    const limit = () => nodes[other]?.broker?.features.queues.records.get('jobs')?.maxBytes
    owner.shouldRestart = false
    owner.crash('down')
    await rollout.restart(other, fileOf('v1', { maxBytes: 4096 }))
    await clock.advance(10_000)
    assert.equal(limit(), undefined)
    assert.match(rollout.warningsOf(other), /its owner is unreachable/)
    owner.boot()
    await clock.advance(20_000)
    assert.deepEqual([limit(), rollout.warningsOf(other)], [4096, ''])
  })

  describe('after a deletion of the queue', () => {
    const withoutQueue = { ...fileOf('v1'), queues: {} }

    for (const isDeletedFirst of [false, true])
      it(`is not undone by an older file, if the removal ${isDeletedFirst ? 'follows' : 'precedes'} the deletion`, async () => {
        const rollout = await Rollout.start()
        if (isDeletedFirst) await rollout.deleteQueue()
        await rollout.restart(0, withoutQueue)
        if (!isDeletedFirst) await rollout.deleteQueue()
        await rollout.restart(1)
        rollout.records[2] = undefined
        await rollout.restart(2)
        assert.equal(rollout.inForce, ' guarded/v1')
        assert.match(
          rollout.warningsOf(1),
          /^queue jobs was deleted.* newer configuration.*queues create jobs/,
        )
        const checks = rollout.world.nodes[1]!.broker!.features.configuredQueues.readiness()
        assert(
          checks.every(({ ok, warns }) => ok && warns !== true),
          'the node has waited for the queue',
        )
      })

    it('creates it again when the removal is rolled back', async () => {
      const rollout = await Rollout.start()
      await rollout.restart(0, withoutQueue)
      await rollout.deleteQueue()
      await rollout.restart(0)
      await rollout.restart(0, fileOf('v1'))
      assert.deepEqual([rollout.inForce, rollout.warningsOf(0)], ['v1 guarded/v1', ''])
    })

    it('creates it again only from the newest file, which older files still do not undo', async () => {
      const rollout = await Rollout.start()
      await rollout.restart(0, fileOf('v2', { ordered: true }))
      await rollout.deleteQueue()
      await rollout.restart(1)
      assert.equal(rollout.inForce, ' guarded/v2')
      await rollout.restart(0)
      rollout.records[2] = undefined
      await rollout.restart(2)
      assert.partialDeepStrictEqual(rollout.features.queues.records.get('jobs'), { ordered: true })
      assert.match(rollout.warningsOf(2), /queue jobs differs .* newer configuration/)
    })

    it('is not undone on an empty disk once the admin API has created the queue as the newest file has it', async () => {
      const rollout = await Rollout.start()
      await rollout.restart(0, fileOf('v2'))
      await rollout.deleteQueue()
      await rollout.run(({ queues }) => queues.declare(configSchema.parse(fileOf('v2')).queues.declared[0]!))
      await rollout.restart(0)
      rollout.records[1] = undefined
      await rollout.restart(1)
      assert.equal(rollout.inForce, 'v2 guarded/v2')
      await rollout.restart(0, fileOf('v3'))
      assert.equal(rollout.inForce, 'v3 guarded/v3')
    })
  })

  describe('over definitions of release 0.7.0', () => {
    it('keeps a queue deleted that was removed with the upgrade', async () => {
      const rollout = await Rollout.start('0.7.0')
      await rollout.restart(0, { ...fileOf('v1'), queues: {} })
      await rollout.deleteQueue()
      await rollout.restart(1, fileOf('v1'))
      assert.equal(rollout.inForce, ' guarded/v1')
    })

    it('applies an edit that comes with the upgrade, which the upgrade of another node does not undo', async () => {
      const rollout = await Rollout.start('0.7.0')
      await rollout.restart(0, fileOf('v2'))
      await rollout.restart(1, fileOf('v1'))
      assert.equal(rollout.inForce, 'v2 guarded/v2')
    })

    it('keeps those that were changed through the admin API, and follows a file that has caught up', async () => {
      const rollout = await Rollout.start('0.7.0')
      const { rules: changed } = configSchema.parse(fileOf('api'))
      await rollout.run(({ queues, rules }) =>
        Promise.all([queues.update('jobs', { filters: ['api'] }), rules!.apply(changed)]),
      )
      await rollout.restart(0, fileOf('v1'))
      assert.equal(rollout.inForce, 'api guarded/api')
      await rollout.restart(0, fileOf('api'))
      await rollout.restart(0, fileOf('v2'))
      assert.equal(rollout.inForce, 'v2 guarded/v2')
    })
  })
})
