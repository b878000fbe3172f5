import { generate } from 'mqtt-packet'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { connectorSchema, connectorTypes } from '../../../src/connectors/types/connector-types.ts'
import type { ConnectorMessage, Destination, DriverContext } from '../../../core/ports/connectors.ts'
import { propertyBlock } from '../../../src/mqtt/wire/properties.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { silentLogger } from '../../support/silent-logger.ts'

/** Call inside `describe`. Returns a function that opens a sink. Open sinks are closed after each test. */
export function sinkOpener() {
  const opened: Destination[] = []
  afterEach(() => opened.splice(0).forEach(destination => destination.close()))

  return async (
    keys: { type: string } & Record<string, unknown>,
    secrets: Record<string, string> = {},
    isTest = false,
  ) => {
    const definition = connectorSchema.parse({ name: 'out', filters: ['#'], ...keys })
    const context = {
      cluster: 'plant',
      clock: new SystemClock(),
      random: new SeededRandom(1),
      logger: silentLogger,
      isTest,
      readSecret: file => Promise.resolve(secrets[file] ?? ''),
    } satisfies Partial<DriverContext>
    const driver = await connectorTypes
      .get(keys.type)
      ?.createDriver(definition, context as unknown as DriverContext)
    const lost = Promise.withResolvers<string>()
    const destination = (await driver?.open({ lost: lost.resolve })) as Destination
    opened.push(destination)
    return { ...destination, lost: lost.promise }
  }
}

export const ENQUEUED_US = 1_700_000_000_123_457

export function message(id: string, fields: Partial<ConnectorMessage> = {}): ConnectorMessage {
  return {
    id,
    topic: 't',
    payload: Buffer.from(id),
    qos: 1,
    retain: false,
    enqueuedUs: ENQUEUED_US,
    stamp: undefined,
    properties: undefined,
    expiresInMs: undefined,
    publisher: undefined,
    ...fields,
  }
}

const AWKWARD = `'); DROP TABLE x; --"\\{a,b} NULL ü😀`

/** The properties of `awkward`, as JSON. */
export const awkwardProperties = {
  contentType: AWKWARD,
  correlationData: 'AP8=',
  userProperties: [
    ['tag', AWKWARD],
    ['tag', ''],
    ['mqtt.client-id', 'forged'],
  ],
}

/** A message whose fields would break careless quoting or decoding. */
export const awkward = message('awkward', {
  topic: AWKWARD,
  publisher: 'NULL',
  qos: 2,
  retain: true,
  payload: Buffer.from([0, 0x27, 0x5c, 0xff, 0xc0, 0]),
  properties: encodedProperties(),
})

function encodedProperties(): Uint8Array {
  const userProperties = { tag: [AWKWARD, ''], 'mqtt.client-id': 'forged' }
  const properties = { contentType: AWKWARD, correlationData: Buffer.from([0, 0xff]), userProperties }
  const packet = generate(
    { cmd: 'publish', topic: 't', payload: '', qos: 0, dup: false, retain: false, properties },
    { protocolVersion: 5 },
  )
  const block = propertyBlock(packet, packet.indexOf('\0\u0001t') + 3, packet.length)
  return packet.subarray(block?.start, block?.end)
}
