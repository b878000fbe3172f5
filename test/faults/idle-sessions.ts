import assert from 'node:assert/strict'
import type { IConnackPacket } from 'mqtt-packet'
import { PacketSocket } from '../durability/packet-socket.ts'
import { until } from '../support/polling.ts'

const AT_ONCE = 200

/** A set of offline persistent sessions with one subscription each. */
export class IdleSessions {
  readonly #clientIds: readonly string[]

  constructor(name: string, count: number) {
    this.#clientIds = Array.from({ length: count }, (_, i) => `idle-${name}-${i}`)
  }

  begin(socketPath: string): Promise<void> {
    return inBatches(this.#clientIds, clientId => begin(clientId, socketPath))
  }

  /** Reconnects all clients, or `count` of them, and asserts that each finds its session. */
  resume(socketPath: string, count?: number): Promise<void> {
    return inBatches(this.#clientIds.slice(0, count), async clientId => {
      await until(() => isResumed(clientId, socketPath))
    })
  }
}

async function inBatches(
  clientIds: readonly string[],
  act: (clientId: string) => Promise<void>,
): Promise<void> {
  for (let i = 0; i < clientIds.length; i += AT_ONCE)
    await Promise.all(clientIds.slice(i, i + AT_ONCE).map(act))
}

function connect(
  clientId: string,
  socketPath: string,
  clean: boolean,
): { connack: Promise<IConnackPacket | undefined>; socket: PacketSocket; subscribed: Promise<void> } {
  const connack = Promise.withResolvers<IConnackPacket | undefined>()
  const subscribed = Promise.withResolvers<void>()
  const socket = new PacketSocket(
    socketPath,
    5,
    packet => {
      if (packet.cmd === 'connack') connack.resolve(packet)
      if (packet.cmd === 'suback') subscribed.resolve()
    },
    () => connack.resolve(undefined),
  )
  socket.send({
    cmd: 'connect',
    protocolId: 'MQTT',
    protocolVersion: 5,
    clientId,
    clean,
    keepalive: 0,
    properties: { sessionExpiryInterval: 3600 },
  })
  return { connack: connack.promise, socket, subscribed: subscribed.promise }
}

async function begin(clientId: string, socketPath: string): Promise<void> {
  const { connack, socket, subscribed } = connect(clientId, socketPath, true)
  assert.equal((await connack)?.reasonCode, 0)
  socket.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: `to/${clientId}`, qos: 1 }] })
  await subscribed
  socket.drop()
}

/** Reconnects the client and asserts that its session is present. Returns false if the connection is refused or closes before CONNACK. */
async function isResumed(clientId: string, socketPath: string): Promise<boolean> {
  const { connack, socket } = connect(clientId, socketPath, false)
  const answer = await connack
  socket.drop()
  if (answer?.reasonCode !== 0) return false
  assert.equal(answer.sessionPresent, true)
  return true
}
