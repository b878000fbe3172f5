import { randomFillSync } from 'node:crypto'
import { LoadConnection, type LoadConnectionOptions } from '../../../bench/load/load-connection.ts'
import type { SocketOptions } from '../../../bench/load/load-socket.ts'
import { acknowledgementHead, disconnectPacket, pingreqPacket } from '../../../bench/load/mqtt-packets.ts'
import { stampBytes, stampedPublish } from '../../../bench/load/publish-batch.ts'
import { workloadParameters } from '../../capacity/capacity-plan.ts'
import { clientName, deviceFilter, deviceTopic, WILL_PAYLOAD } from '../../capacity/filter-names.ts'

/** On loopback, a PUBACK arrives in time to cancel the write of its message (PROTOCOL 16.13). A real device's does not. */
export const ACK_DELAY_MS = 50
/** Half of each payload is cut from here, so that it compresses about as well as JSON. */
const NOISE = randomFillSync(Buffer.alloc(1024 * 1024))

export interface DeviceOptions extends SocketOptions, Pick<LoadConnectionOptions, 'user' | 'onFault'> {
  readonly isClean?: boolean
  readonly hasWill?: boolean
  /** Filters with a wildcard. Default: 1. */
  readonly wildcards?: number
}

/** A real MQTT client that behaves like one of the capacity model's default workload. */
export class Device {
  readonly number: number
  readonly connection: LoadConnection
  readonly #unacknowledged: (() => void)[] = []
  #published = 0

  private constructor(number: number, connection: LoadConnection) {
    this.number = number
    this.connection = connection
    connection.receiver = {
      onPublish(qos, packetId) {
        if (qos === 0) return
        const puback = Buffer.of(acknowledgementHead.puback, 2, packetId >> 8, packetId & 0xff)
        setTimeout(() => connection.write(puback), ACK_DELAY_MS)
      },
      onAcknowledgement: () => this.#unacknowledged.shift()?.(),
      onChunkStart() {},
      onChunkEnd() {},
    }
  }

  /** Connects, and subscribes unless the session exists. */
  static async connect(number: number, options: DeviceOptions): Promise<Device> {
    const connection = await LoadConnection.open({
      ...options,
      version: 4,
      clientId: clientName(number),
      cleanSession: options.isClean ?? false,
      will: options.hasWill ? { topic: deviceTopic(number, 'state'), payload: WILL_PAYLOAD } : undefined,
      payloadBytes: stampBytes,
    })
    if (!connection.isSessionPresent) await connection.subscribe(filtersOf(number, options.wildcards ?? 1), 1)
    return new Device(number, connection)
  }

  /** Publishes to a filter of the device with the number `receiver`. */
  send(receiver: number, qos: 0 | 1, payloadBytes: number): Promise<void> {
    return this.#publish({ topic: deviceTopic(receiver, 'in/1'), qos, payloadBytes })
  }

  retain(topic = deviceTopic(this.number, 'state')): Promise<void> {
    const payloadBytes = workloadParameters.retainedSmallBytes.value
    return this.#publish({ topic, qos: 1, retain: true, payloadBytes })
  }

  ping(): void {
    this.connection.write(pingreqPacket)
  }

  roundTrip(): Promise<void> {
    return new Promise(resolve => {
      this.connection.onPingResponse = resolve
      this.ping()
    })
  }

  disconnect(): Promise<void> {
    return this.connection.close(disconnectPacket)
  }

  /** At QoS 1, resolves on PUBACK. */
  async #publish(message: Omit<Parameters<typeof stampedPublish>[0], 'version'>): Promise<void> {
    const packet = stampedPublish({ ...message, version: 4 }, this.#published++, 0, 0)
    const noiseAt = Math.floor(Math.random() * (NOISE.length - message.payloadBytes))
    NOISE.copy(packet, packet.length - (message.payloadBytes >> 1), noiseAt)
    this.connection.write(packet)
    if (message.qos === 1) await new Promise<void>(resolve => this.#unacknowledged.push(resolve))
  }
}

export function filtersOf(device: number, wildcards: number): string[] {
  return Array.from({ length: workloadParameters.subscriptionsPerClient.value }, (_, index) =>
    index < wildcards ? deviceFilter(device, index) : deviceTopic(device, `in/${index}`),
  )
}
