import assert from 'node:assert/strict'
import type { Destinations } from '../../contract/destination-contract.ts'
import { assertArrived, ConnectorNode, numbered } from '../connector-node.ts'
import { startHttpDestinations } from './http-destinations.ts'
import { startKafkaDestinations } from './kafka-destinations.ts'
import { startPostgresDestinations } from './postgres-destinations.ts'

const NAME = 'drain'
const COUNT = 100_000
const FAULT_COUNT = 3

interface Faults {
  /** Kills the server, calls `whileDown`, and starts the server again. */
  restart(whileDown: () => Promise<unknown>): Promise<void>
  throttle(isOn: boolean): Promise<unknown>
}

async function drains(destinations: Destinations, faults: Faults, keys = {}): Promise<void> {
  const source = await ConnectorNode.start('source')
  try {
    const target = await destinations.create(NAME)
    const messages = numbered(NAME, COUNT, 20)
    target.proxy.setDown(true)
    // The rate limit makes the drain last long enough for the faults to hit it.
    await source.apply(NAME, { ...target.keys, publishesPerSecond: 10_000, ...keys })
    await source.publish(messages.toSpliced(80_000, 0, destinations.refusedMessage(NAME)))
    target.proxy.setDown(false)

    const { failures } = await source.until(NAME, ({ sent }) => sent >= 10_000)
    await faults.restart(() => source.until(NAME, view => view.failures >= failures + 3))
    await faults.throttle(true)
    const { sent: before } = await source.until(NAME, () => true)
    const throttled = await source.until(NAME, ({ sent }) => sent >= before + 8000)
    assert.ok(throttled.messages > 0, 'the backlog was gone before the faults ended')
    await faults.throttle(false)

    const view = await source.until(NAME, ({ messages: backlog }) => backlog === 0)
    assert.deepEqual([view.sent, view.rejected, view.dropped], [COUNT, 1, 0])
    const duplicates = assertArrived(messages, await target.stored())
    console.log(`      ${duplicates} duplicates, ${view.failures} failures`)
    assert.ok(duplicates <= FAULT_COUNT * destinations.window)
  } finally {
    await source.stop()
    await destinations.close()
  }
}

describe('a sink drains 100,000 messages into a server that is restarted, throttled and given a poison message', function () {
  this.timeout(900_000)

  it('HTTP, with 429 above 600 messages per second', async () => {
    const destinations = await startHttpDestinations()
    const { server } = destinations
    let [second, used] = [0, 0]
    const withinRate = (count: number): boolean => {
      const now = Math.floor(Date.now() / 1000)
      if (now !== second) [second, used] = [now, 0]
      if (used + count > 600) return false
      used += count
      return true
    }
    await drains(destinations, {
      async restart(whileDown) {
        const port = Number(new URL(server.url).port)
        await server.stop()
        await whileDown()
        await server.listen(port)
      },
      throttle: isOn => Promise.resolve((destinations.admits = isOn ? withinRate : () => true)),
    })
  })

  it('PostgreSQL, too slow for a full batch within timeoutMs', async () => {
    const destinations = await startPostgresDestinations()
    const { server } = destinations
    await server.query(
      `CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.002); RETURN NULL; END $$`,
    )
    const slowDown = `CREATE TRIGGER delay AFTER INSERT ON ${NAME} FOR EACH ROW EXECUTE FUNCTION delay()`
    const faults: Faults = {
      restart: whileDown =>
        server.process
          .kill()
          .then(whileDown)
          .then(() => server.process.start()),
      throttle: isOn => server.query(isOn ? slowDown : `DROP TRIGGER delay ON ${NAME}`),
    }
    await drains(destinations, faults, { timeoutMs: 1500 })
  })

  it('Kafka, with a producer quota', async function () {
    const destinations = await startKafkaDestinations(this)
    const { server } = destinations
    await drains(destinations, {
      restart: whileDown =>
        server.process
          .kill()
          .then(whileDown)
          .then(() => server.process.start()),
      throttle: isOn => server.setQuota(`grapevine-${NAME}`, isOn ? 30_000 : 1e12),
    })
  })
})
