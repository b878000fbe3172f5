import type { Socket } from 'node:net'
import { packetType } from '../../src/mqtt/wire/packet-types.ts'
import { openSocket, type SocketOptions } from './load-socket.ts'
import { encodeConnect, encodeSubscribe, type ConnectOptions, type SubackBarrier } from './mqtt-packets.ts'
import { PacketScanner, type PacketSink } from './packet-scanner.ts'

/** The broker misbehaved, for example by refusing a request or stalling. If this ends a load request, the run fails with its message. */
export class BrokerFault extends Error {
  override readonly name = 'BrokerFault'
}

/** Timeout for a CONNACK or SUBACK. */
const responseTimeoutMs = 15_000

/**
 * All sockets share one read buffer, which is safe because libuv calls back right after each read and `PacketScanner` keeps no reference
 * to the data. A larger buffer would need fewer reads, but not stay in the CPU cache.
 */
export const readBuffer = Buffer.alloc(128 * 1024)
export const readView = new DataView(readBuffer.buffer, readBuffer.byteOffset, readBuffer.length)

export interface LoadConnectionOptions extends SocketOptions, ConnectOptions {
  /** Payload size of every PUBLISH that this connection will receive. */
  payloadBytes: number
  /** Called at most once, if the connection ends before `close`. If `open` or `subscribe` is pending, that call rejects instead. */
  onFault: (fault: BrokerFault) => void
}

/** Receives the packets that the measurement counts. `onChunkEnd` is called after the packets of each read. */
export interface LoadReceiver {
  onPublish: PacketSink['onPublish']
  onAcknowledgement: PacketSink['onAcknowledgement']
  onChunkStart(): void
  onChunkEnd(): void
}

/** One MQTT client of the load generator. It handles CONNECT and SUBSCRIBE, and passes messages to `receiver`. */
export class LoadConnection implements PacketSink {
  receiver: LoadReceiver | undefined
  onPingResponse: (() => void) | undefined
  readonly #options: LoadConnectionOptions
  readonly #socket: Socket
  #answered: ((bytes: Buffer) => void) | undefined
  #refused: ((fault: BrokerFault) => void) | undefined
  #ended = false
  #isSessionPresent = false

  private constructor(options: LoadConnectionOptions) {
    this.#options = options
    const scanner = new PacketScanner(this, options.payloadBytes)
    this.#socket = openSocket(options, {
      buffer: readBuffer,
      callback: length => {
        this.#onRead(scanner, length)
        return true
      },
    }).setNoDelay()
    this.#socket.on('error', error => {
      this.#fail(`the connection broke: ${error.message}`)
    })
    this.#socket.on('close', () => {
      this.#fail('the broker closed the connection')
    })
  }

  /** Connects and waits for CONNACK. `prepare` is called before any data arrives. Throws `BrokerFault`. */
  static async open(
    options: LoadConnectionOptions,
    prepare?: (connection: LoadConnection) => void,
  ): Promise<LoadConnection> {
    const connection = new LoadConnection(options)
    prepare?.(connection)
    const connack = await connection.#request(encodeConnect(options), packetType.connack)
    const code = connack[3] ?? 0xff
    connection.#isSessionPresent = (connack[2] ?? 0) === 1
    if (code !== 0) throw new BrokerFault(`CONNECT was refused with 0x${code.toString(16)}`)
    return connection
  }

  /** Connects without waiting for CONNACK, so that a receiver can be set before any data arrives. */
  static start(options: LoadConnectionOptions): LoadConnection {
    const connection = new LoadConnection(options)
    connection.write(encodeConnect(options))
    return connection
  }

  /** The CONNACK's Session Present flag, valid once `open` has resolved. */
  get isSessionPresent(): boolean {
    return this.#isSessionPresent
  }

  /** True while the kernel has not accepted earlier writes. */
  get blocked(): boolean {
    return this.#socket.writableLength > 0
  }

  write(bytes: Uint8Array): void {
    this.#socket.write(bytes)
  }

  /**
   * Subscribes and waits for SUBACK. `barrier` overrides the broker's SUBACK barrier (MQTT 5 only).
   * Throws `BrokerFault` unless `qos` is granted for the last filter.
   */
  async subscribe(
    filters: string | readonly string[],
    qos: 0 | 1 | 2,
    barrier?: SubackBarrier,
  ): Promise<void> {
    const packet = encodeSubscribe(this.#options.version, filters, qos, barrier)
    const suback = await this.#request(packet, packetType.suback)
    const granted = suback.at(-1) ?? 0x80
    if (granted !== qos)
      throw new BrokerFault(`SUBSCRIBE to ${String(filters)} at QoS ${qos} got 0x${granted.toString(16)}`)
  }

  /** Sends `last` if given, ends the connection, and waits up to 2 s for the broker to close its side. */
  async close(last?: Uint8Array): Promise<void> {
    if (this.#ended) return
    this.#ended = true
    const socket = this.#socket
    await new Promise<void>(resolve => {
      const forced = setTimeout(() => socket.destroy(), 2000)
      socket.once('close', () => {
        clearTimeout(forced)
        resolve()
      })
      if (last !== undefined) socket.write(last)
      socket.end()
    })
  }

  onPublish(qos: number, packetId: number, publisher: number, sequence: number, sentAt: number): void {
    this.receiver?.onPublish(qos, packetId, publisher, sequence, sentAt)
  }

  onAcknowledgement(type: number, packetId: number): void {
    this.receiver?.onAcknowledgement(type, packetId)
  }

  onControl(type: number, bytes: Buffer): void {
    if (type === packetType.disconnect) {
      this.#fail(`the broker disconnected with 0x${(bytes[2] ?? 0).toString(16)}`)
      return
    }
    if (type === packetType.pingresp) this.onPingResponse?.()
    else this.#answered?.(bytes)
  }

  #onRead(scanner: PacketScanner, length: number): void {
    this.receiver?.onChunkStart()
    try {
      scanner.scan(readBuffer, readView, length)
    } catch (error) {
      this.#fail(error instanceof Error ? error.message : String(error))
      return
    }
    this.receiver?.onChunkEnd()
  }

  async #request(bytes: Buffer, expected: number): Promise<Buffer> {
    if (this.#ended) throw new BrokerFault(`${this.#options.clientId}: the connection has ended`)
    const answer = await new Promise<Buffer>((resolve, reject) => {
      const timer = setTimeout(() => {
        reject(new BrokerFault(`no response of packet type ${expected} within ${responseTimeoutMs} ms`))
      }, responseTimeoutMs)
      this.#answered = received => {
        clearTimeout(timer)
        resolve(received)
      }
      this.#refused = fault => {
        clearTimeout(timer)
        reject(fault)
      }
      this.#socket.write(bytes)
    })
    this.#answered = undefined
    this.#refused = undefined
    if (answer[0] !== undefined && answer[0] >> 4 !== expected)
      throw new BrokerFault('the broker sent an unexpected packet type')
    return answer
  }

  #fail(message: string): void {
    if (this.#ended) return
    this.#ended = true
    this.#socket.destroy()
    const fault = new BrokerFault(`${this.#options.clientId}: ${message}`)
    if (this.#refused !== undefined) this.#refused(fault)
    else this.#options.onFault(fault)
  }
}
