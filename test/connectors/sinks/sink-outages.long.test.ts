import assert from 'node:assert/strict'
import { PostgresServer, SINK_COLUMNS } from '../../../bench/peers/postgres-server.ts'
import { AnsweringServer } from '../../support/answering-server.ts'
import { survivesOutage } from '../../support/connector-outage.ts'
import { recordsOf, startKafka } from './kafka-records.ts'

interface Arrival {
  readonly id: string | undefined
  readonly payload: string
  readonly clientId: string | null | undefined
}

const filters = ['load/#']
const payloadsOf = (arrivals: readonly Arrival[]): string[] => arrivals.map(({ payload }) => payload)

/** Asserts that each id has one payload, each payload has one id unless its publisher `resent` it, and each client id is correct. */
function assertIdentified(arrivals: readonly Arrival[], resent: ReadonlySet<string>): void {
  const ambiguous = (key: 'id' | 'payload', other: 'id' | 'payload') =>
    [...Map.groupBy(arrivals, arrival => arrival[key]).values()].filter(
      same => new Set(same.map(one => one[other])).size > 1,
    )
  assert.deepEqual(ambiguous('id', 'payload').slice(0, 5), [])
  assert.deepEqual(
    ambiguous('payload', 'id')
      .filter(([first]) => !resent.has(first?.payload ?? ''))
      .slice(0, 5),
    [],
  )
  assert.deepEqual(
    arrivals.filter(({ payload, clientId }) => !payload.startsWith(`${clientId}-`)).slice(0, 5),
    [],
  )
}

describe('a sink whose destination is down for a minute and whose owner is lost with its disk', function () {
  this.timeout(900_000)

  it('delivers every acknowledged message over HTTP', async () => {
    const arrivals: Arrival[] = []
    const server = await AnsweringServer.start(({ json }) => {
      for (const message of (json as { messages: Arrival[] }).messages) arrivals.push(message)
      return { status: 204 }
    })
    const { url } = server
    try {
      const resent = await survivesOutage({
        connector: { type: 'http', filters, url, secretFile: 'key' },
        secrets: { key: 'signing key' },
        stop: () => server.stop(),
        start: () => server.listen(Number(new URL(url).port)),
        payloads: () => Promise.resolve(payloadsOf(arrivals)),
      })
      assertIdentified(arrivals, resent)
    } finally {
      await server.stop()
    }
  })

  it('stores every acknowledged message in PostgreSQL', async () => {
    const server = await PostgresServer.start()
    const rows = () =>
      server.query<Arrival>(
        `SELECT id, encode(payload, 'escape') AS payload, client_id AS "clientId" FROM messages ORDER BY arrival`,
      )
    try {
      await server.query(`CREATE TABLE messages (${SINK_COLUMNS}, arrival bigint GENERATED ALWAYS AS IDENTITY);
        CREATE USER sink PASSWORD 'secret'; GRANT INSERT ON messages TO sink`)
      const resent = await survivesOutage({
        connector: {
          type: 'postgres',
          filters,
          url: server.urlOf('sink'),
          passwordFile: 'password',
          table: 'messages',
        },
        secrets: { password: 'secret\n' },
        stop: () => server.process.kill(),
        start: () => server.process.start(),
        payloads: async () => payloadsOf(await rows()),
      })
      assertIdentified(await rows(), resent)
    } finally {
      await server.close()
    }
  })

  it('produces every acknowledged message to Kafka', async function () {
    const server = await startKafka(this)
    const records = async (): Promise<Arrival[]> =>
      (await recordsOf(server, 'messages')).map(({ value, headers }) => {
        const named = new Map(headers)
        return { id: named.get('mqtt.id'), payload: value.toString(), clientId: named.get('mqtt.client-id') }
      })
    try {
      await server.createTopic('messages', 4)
      const resent = await survivesOutage({
        connector: { type: 'kafka', filters, brokers: [server.addresses.plain], topic: 'messages' },
        stop: () => server.process.kill(),
        start: () => server.process.start(),
        payloads: async () => payloadsOf(await records()),
      })
      assertIdentified(await records(), resent)
    } finally {
      await server.close()
    }
  })
})
