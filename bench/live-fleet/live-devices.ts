/** Devices that keep a retained status, and reconnect whenever a connection fails. They use MQTT 3.1.1. */
import type { Socket } from 'node:net'
import { generate } from 'mqtt-packet'
import { packetType } from '../../src/mqtt/wire/packet-types.ts'
import { readBuffer, readView } from '../load/load-connection.ts'
import { deviceAddress, openSocket, type SocketOptions } from '../load/load-socket.ts'
import { encodeConnect, encodeSubscribe } from '../load/mqtt-packets.ts'
import { PacketScanner, type PacketSink } from '../load/packet-scanner.ts'
import { stampBytes } from '../load/publish-batch.ts'
import { type EventCounts, EventTally } from './event-tally.ts'

const CONNACK_TIMEOUT_MS = 10_000
const RETRY_MS_MIN = 1000
const RETRY_MS_MAX = 5000
const REPORT_INTERVAL_MS = 60_000
const KEEP_ALIVE_SECONDS = 120
const REPORT_BYTES = 90
/** SUBSCRIBE has the packet id 1. A device's reports take the ids after this one, and are identified by them. */
const STATUS_PACKET_ID = 2

export interface LiveDevicesSpec {
  /** The number of the first device. */
  first: number
  count: number
  brokers: readonly SocketOptions[]
  cleanSession: boolean
  /** Devices that make their first connection at the same time. Reconnects are not limited. */
  concurrent: number
}

export interface Interruption {
  /** The brokers that devices may connect to from now on, as a load balancer's health check would decide. */
  brokers: readonly SocketOptions[]
  /** If set, every connection is dropped without DISCONNECT, evenly over this time. */
  dropOverMs?: number
  /** If true, every attempt goes to a random broker. */
  isRoaming?: boolean
}

export interface DeviceCounts extends EventCounts {
  /** Connected devices whose status has been acknowledged. */
  online: number
}

interface Device {
  readonly number: number
  broker: SocketOptions
  hasBeenOnline: boolean
  lastPacketId: number
}

export class LiveDevices {
  readonly acknowledgedReports: string[] = []
  readonly receivedCommands: number[] = []
  readonly #spec: LiveDevicesSpec
  readonly #online = new Map<Device, Socket>()
  #started = 0
  #routing: Pick<Interruption, 'brokers' | 'isRoaming'>
  #tally = new EventTally()

  constructor(spec: LiveDevicesSpec) {
    this.#spec = spec
    this.#routing = spec
    for (let i = 0; i < spec.concurrent; i++) this.#startNext()
  }

  get counts(): DeviceCounts {
    return { ...this.#tally.counts, online: this.#online.size }
  }

  get outagesMs(): number[] {
    return this.#tally.outagesMs(performance.now())
  }

  /** Begins an event. Returns the number of devices that are dropped, or whose broker is no longer listed. */
  interrupt({ dropOverMs, ...routing }: Interruption): number {
    this.#routing = routing
    this.#tally = new EventTally()
    const devices = [...this.#online.keys()]
    if (dropOverMs === undefined) return devices.filter(({ broker }) => !this.#isListed(broker)).length
    for (const [index, device] of devices.entries()) {
      if (dropOverMs === 0) this.#drop(device)
      else setTimeout(() => this.#drop(device), (dropOverMs * index) / devices.length)
    }
    return devices.length
  }

  #isListed(broker: SocketOptions): boolean {
    return this.#routing.brokers.some(({ port }) => port === broker.port)
  }

  #drop(device: Device): void {
    const socket = this.#online.get(device)
    if (socket === undefined) return
    this.#online.delete(device)
    // Node.js cannot reset a TLS socket.
    if ('encrypted' in socket) socket.destroy()
    else socket.resetAndDestroy()
  }

  #startNext(): void {
    const { first, count, brokers } = this.#spec
    if (this.#started === count) return
    const number = first + this.#started++
    this.#connect({
      number,
      broker: brokers[number % brokers.length]!,
      hasBeenOnline: false,
      lastPacketId: STATUS_PACKET_ID,
    })
  }

  #connect(device: Device): void {
    const { cleanSession } = this.#spec
    const { brokers, isRoaming = false } = this.#routing
    if (isRoaming || !this.#isListed(device.broker))
      device.broker = brokers[Math.floor(Math.random() * brokers.length)]!
    const clientId = `d${device.number}`
    const will = { topic: `status/${clientId}`, payload: 'offline', retain: true }
    const reportId = (packetId: number): string => `${clientId}/${packetId}`
    let isAccepted = false
    let timer = setTimeout(() => {
      this.#tally.counts.timeouts++
      socket.destroy()
    }, CONNACK_TIMEOUT_MS)
    const report = (): void => {
      const packetId = ++device.lastPacketId
      socket.write(encodePublish(`data/${clientId}`, reportId(packetId).padEnd(REPORT_BYTES), packetId))
      timer = setTimeout(report, REPORT_INTERVAL_MS)
    }
    const socket = openScanned(device, {
      onPublish: (_qos, messageId, _publisher, command) => {
        this.receivedCommands.push(command)
        socket.write(generate({ cmd: 'puback', messageId }))
      },
      onControl(type, bytes) {
        if (type !== packetType.connack) return
        if (bytes[3] !== 0) return void socket.destroy()
        isAccepted = true
        clearTimeout(timer)
        const subscribe = encodeSubscribe(4, [`cmd/${clientId}/#`, `config/${clientId}`], 1)
        socket.write(Buffer.concat([subscribe, encodePublish(will.topic, 'online', STATUS_PACKET_ID)]))
      },
      onAcknowledgement: (_type, packetId) => {
        if (packetId !== STATUS_PACKET_ID) return void this.acknowledgedReports.push(reportId(packetId))
        this.#tally.noteOnline(device.number, performance.now())
        this.#online.set(device, socket)
        timer = setTimeout(report, REPORT_INTERVAL_MS * Math.random())
        if (!device.hasBeenOnline) this.#startNext()
        device.hasBeenOnline = true
      },
    })
    socket.on('error', () => {}) // `close` follows
    socket.on('close', () => {
      clearTimeout(timer)
      this.#online.delete(device)
      if (isAccepted) this.#tally.noteDisconnect(device.number, performance.now())
      setTimeout(() => this.#connect(device), RETRY_MS_MIN + (RETRY_MS_MAX - RETRY_MS_MIN) * Math.random())
    })
    this.#tally.counts.attempts++
    socket.write(
      encodeConnect({ version: 4, clientId, cleanSession, will, keepAliveSeconds: KEEP_ALIVE_SECONDS }),
    )
  }
}

function openScanned({ broker, number }: Device, sink: PacketSink): Socket {
  const scanner = new PacketScanner(sink, stampBytes)
  const callback = (length: number): boolean => {
    scanner.scan(readBuffer, readView, length)
    return true
  }
  return openSocket(
    { ...broker, localAddress: deviceAddress(number) },
    { buffer: readBuffer, callback },
  ).setNoDelay()
}

function encodePublish(topic: string, payload: string, messageId: number): Buffer {
  const retain = messageId === STATUS_PACKET_ID
  return generate({ cmd: 'publish', topic, payload, qos: 1, dup: false, retain, messageId })
}
