/** What every connector driver must achieve, together with the sender, against a real destination that misbehaves. */
import assert from 'node:assert/strict'
import { assertArrived, ConnectorNode, numbered } from '../connectors/connector-node.ts'
import type { Fault, FaultProxy } from '../support/fault-proxy.ts'

const COUNT = 1500
const POISON_AT = 700

/** A table, Kafka topic, endpoint or remote broker for the MQTT topics `NAME/#`. */
export interface Target {
  /** The connector's keys, which lead it through `proxy`. */
  readonly keys: object
  readonly proxy: FaultProxy
  /** The payloads that were stored, in order per topic and with duplicates. */
  stored(): Promise<readonly string[]>
}

export interface Destinations {
  /** The most messages that the driver has in flight. */
  readonly window: number
  /** A message to which the destination always responds with an error. */
  refusedMessage(name: string): { readonly topic: string; readonly payload: string }
  create(name: string): Promise<Target>
  close(): Promise<void>
}

export function destinationContract(
  title: string,
  start: (hook: Mocha.Context) => Promise<Destinations>,
): void {
  describe(`${title} (destination contract)`, function () {
    this.timeout(400_000)
    let destinations: Destinations
    let source: ConnectorNode
    const scenarios = new Map<string, (name: string) => Promise<void>>()
    const runs = new Map<string, Promise<void>>()

    /** The scenarios run at the same time, each with its own connector, because they mostly wait for the sender's timers. */
    function scenario(name: string, test: string, run: (name: string) => Promise<void>): void {
      scenarios.set(name, run)
      it(test, () => runs.get(name))
    }

    async function connect(name: string, keys = {}): Promise<Target> {
      const target = await destinations.create(name)
      await source.apply(name, { ...target.keys, ...keys })
      await source.until(name, ({ state }) => state === 'connected')
      return target
    }

    /** Waits for an empty backlog, checks what arrived and what was dead-lettered, and returns the number of duplicates. */
    async function drained(
      name: string,
      target: Target,
      expected: ReturnType<typeof numbered>,
      rejected: number,
    ): Promise<number> {
      const view = await source.until(name, ({ messages }) => messages === 0)
      assert.deepEqual([view.sent, view.rejected, view.dropped], [expected.length, rejected, 0])
      // A remote broker acknowledges a message before its subscriber has it.
      await source.until(name, async () => new Set(await target.stored()).size >= expected.length)
      return assertArrived(expected, await target.stored())
    }

    async function isolates(name: string, fault: Fault, topicCount: number, keys = {}): Promise<void> {
      const target = await connect(name, keys)
      const messages = numbered(name, COUNT, topicCount)
      target.proxy.faults.set(`${name}-${POISON_AT}.`, fault)
      await source.publish(messages)
      await drained(name, target, messages.toSpliced(POISON_AT, 1), 1)
    }

    before(async function () {
      destinations = await start(this)
      source = await ConnectorNode.start('source')
      for (const [name, run] of scenarios) {
        runs.set(name, run(name))
        runs.get(name)?.catch(() => undefined)
      }
    })

    after(async () => {
      await Promise.allSettled(runs.values())
      await (source as ConnectorNode | undefined)?.stop()
      await (destinations as Destinations | undefined)?.close()
    })

    scenario('unacked', 'repeats at most one window when an acknowledgement is lost', async name => {
      const target = await connect(name)
      const messages = numbered(name, 4 * COUNT, 5)
      target.proxy.faults.set(`${name}-${POISON_AT}.`, 'lose-response')
      await source.publish(messages)
      assert.ok((await drained(name, target, messages, 0)) <= destinations.window)
      assert.equal(target.proxy.faults.has(`${name}-${POISON_AT}.`), false)
    })

    scenario(
      'refused',
      'dead-letters a message that gets an error response, and repeats no other',
      async name => {
        const target = await connect(name)
        const messages = numbered(name, COUNT, 5)
        await source.publish(messages.toSpliced(POISON_AT, 0, destinations.refusedMessage(name)))
        assert.equal(await drained(name, target, messages, 1), 0)
      },
    )

    scenario(
      'reset',
      'dead-letters a message that resets the connection, and sends the rest of its topic',
      name => isolates(name, 'reset', 1),
    )

    scenario('hang', 'dead-letters a message that is never answered', name =>
      isolates(name, 'hang', 5, { timeoutMs: 1000 }),
    )

    scenario(
      'broken',
      'dead-letters nothing while connecting succeeds and every message fails',
      async name => {
        const target = await connect(name)
        const messages = numbered(name, 50, 50)
        for (const { payload } of messages) target.proxy.faults.set(payload, 'reset')
        await source.publish(messages)
        // More failures than any of the poison messages above needs.
        await source.until(name, ({ failures }) => failures >= 25)
        for (const { payload } of messages) target.proxy.faults.delete(payload)
        await drained(name, target, messages, 0)
      },
    )

    it('reports an outage, and afterwards delivers everything in order', async () => {
      await Promise.allSettled(runs.values())
      const name = 'down'
      const target = await connect(name)
      const messages = numbered(name, COUNT, 1)
      target.proxy.setDown(true)
      await source.publish(messages)
      const view = await source.until(name, ({ failures }) => failures >= 5)
      assert.deepEqual([view.state, view.messages], ['failing', COUNT])
      target.proxy.setDown(false)
      assert.equal(await drained(name, target, messages, 0), 0)
    })
  })
}
