import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { generate, type Packet } from 'mqtt-packet'
import { decodeControl } from '../../../src/mqtt/wire/control-decoder.ts'

const messageId = fc.integer({ min: 1, max: 65_535 })
const text = fc.string({ unit: 'grapheme', minLength: 1, maxLength: 40 })
const level = fc.constantFrom(0, 1, 2)
const version = fc.constantFrom(3, 4, 5)

/** Encodes the packet with mqtt-packet. It must decode to the `expected` fields, and be refused without its last byte. */
function assertDecodes(packet: Packet, protocolVersion: 3 | 4 | 5, expected: object): void {
  const bytes = generate(packet, { protocolVersion })
  const bodyStart = bytes.findIndex((byte, at) => at > 0 && byte < 0x80) + 1
  const decode = (end: number): object =>
    decodeControl(bytes[0]! >> 4, bytes, bodyStart, end, protocolVersion)
  const decoded = decode(bytes.length)
  assert.deepEqual(decoded, { ...decoded, cmd: packet.cmd, ...expected })
  assert.ok('detail' in decode(bytes.length - 1))
}

describe('decodeControl, compared with mqtt-packet', () => {
  it('decodes SUBSCRIBE, with the options and identifier only in MQTT 5', async () => {
    const subscription = fc.record({
      topic: text,
      qos: level,
      nl: fc.boolean(),
      rap: fc.boolean(),
      rh: level,
    })
    const list = fc.array(subscription, { minLength: 1 })
    const identifier = fc.integer({ min: 1, max: 268_435_455 })
    await fc.assert(
      fc.property(
        version,
        messageId,
        list,
        identifier,
        (version, messageId, subscriptions, subscriptionIdentifier) => {
          const defaults = version === 5 ? {} : { nl: false, rap: false, rh: 0 }
          assertDecodes(
            { cmd: 'subscribe', messageId, subscriptions, properties: { subscriptionIdentifier } },
            version,
            {
              messageId,
              subscriptions: subscriptions.map(requested => ({ ...requested, ...defaults })),
              subscriptionIdentifier: version === 5 ? subscriptionIdentifier : undefined,
            },
          )
        },
      ),
    )
  })

  it('decodes UNSUBSCRIBE', async () => {
    const fields = fc.record({ messageId, unsubscriptions: fc.array(text, { minLength: 1 }) })
    await fc.assert(
      fc.property(version, fields, (version, fields) =>
        assertDecodes({ cmd: 'unsubscribe', ...fields }, version, fields),
      ),
    )
  })

  it('decodes DISCONNECT', async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom(0, 4, 0x80, 0x98),
        fc.nat(2 ** 32 - 1),
        text,
        (reasonCode, seconds, reasonString) => {
          const properties = { sessionExpiryInterval: seconds, reasonString }
          assertDecodes({ cmd: 'disconnect', reasonCode, properties }, 5, {
            reasonCode,
            sessionExpirySeconds: seconds,
          })
        },
      ),
    )
  })

  it('decodes AUTH', async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom(0x18, 0x19),
        text,
        fc.uint8Array(),
        (reasonCode, authenticationMethod, data) => {
          const properties = { authenticationMethod, authenticationData: Buffer.from(data) }
          assertDecodes({ cmd: 'auth', reasonCode, properties }, 5, {
            reasonCode,
            authenticationMethod,
            authenticationData: data,
          })
        },
      ),
    )
  })
})
