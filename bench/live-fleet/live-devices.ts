/** Devices that keep a retained status, and reconnect whenever a connection fails. They use MQTT 3.1.1. */
import type { Socket } from 'node:net'
import { generate } from 'mqtt-packet'
import { packetType } from '../../src/mqtt/wire/packet-types.ts'
import { readBuffer, readView } from '../load/load-connection.ts'
import { deviceAddress, openSocket, type SocketOptions } from '../load/load-socket.ts'
import { encodeConnect, encodeSubscribe } from '../load/mqtt-packets.ts'
import { PacketScanner, type PacketSink } from '../load/packet-scanner.ts'

const CONNACK_TIMEOUT_MS = 10_000
const RETRY_MS_MIN = 1000
const RETRY_MS_MAX = 5000
const REPORT_INTERVAL_MS = 60_000
const KEEP_ALIVE_SECONDS = 120
const REPORT = 'x'.repeat(90)
const packetIds = { status: 2, report: 3 }

export interface LiveDevicesSpec {
  /** The number of the first device. */
  first: number
  count: number
  brokers: readonly SocketOptions[]
  cleanSession: boolean
  /** Devices that make their first connection at the same time. Reconnects are not limited. */
  concurrent: number
}

/** All counts but `online` begin at the last interruption. */
export interface DeviceCounts {
  /** Connected devices whose status has been acknowledged. */
  online: number
  attempts: number
  /** Connections that ended while their device was online. */
  disconnects: number
}

interface Device {
  readonly number: number
  broker: SocketOptions
  hasBeenOnline: boolean
}

export class LiveDevices {
  readonly #spec: LiveDevicesSpec
  readonly #online = new Map<Device, Socket>()
  #started = 0
  #attempts = 0
  #disconnects = 0

  constructor(spec: LiveDevicesSpec) {
    this.#spec = spec
    for (let i = 0; i < spec.concurrent; i++) this.#startNext()
  }

  get counts(): DeviceCounts {
    return { online: this.#online.size, attempts: this.#attempts, disconnects: this.#disconnects }
  }

  /** Drops every connection without DISCONNECT, evenly over `overMs`, and returns their number. They all count as offline at once. */
  dropAll(overMs: number): number {
    const sockets = this.#interrupt(() => true)
    for (const [index, socket] of sockets.entries()) {
      if (overMs === 0) drop(socket)
      else setTimeout(drop, (overMs * index) / sockets.length, socket)
    }
    return sockets.length
  }

  /** Call before the broker on `port` is killed. Returns the number of its devices, which no longer count as online. */
  expectLoss(port: number): number {
    return this.#interrupt(({ broker }) => broker.port === port).length
  }

  #interrupt(isAffected: (device: Device) => boolean): Socket[] {
    this.#attempts = this.#disconnects = 0
    const affected = [...this.#online].filter(([device]) => isAffected(device))
    for (const [device] of affected) this.#online.delete(device)
    return affected.map(([, socket]) => socket)
  }

  #startNext(): void {
    const { first, count, brokers } = this.#spec
    if (this.#started === count) return
    const number = first + this.#started++
    this.#connect({ number, broker: brokers[number % brokers.length]!, hasBeenOnline: false })
  }

  #connect(device: Device): void {
    const { brokers, cleanSession } = this.#spec
    const clientId = `d${device.number}`
    const will = { topic: `status/${clientId}`, payload: 'offline', retain: true }
    let timer = setTimeout(() => socket.destroy(), CONNACK_TIMEOUT_MS)
    const report = (): void => {
      socket.write(encodePublish(`data/${clientId}`, REPORT, 'report'))
      timer = setTimeout(report, REPORT_INTERVAL_MS)
    }
    const socket = openScanned(device, {
      onPublish() {},
      onControl(type, bytes) {
        if (type !== packetType.connack) return
        if (bytes[3] !== 0) return void socket.destroy()
        clearTimeout(timer)
        const subscribe = encodeSubscribe(4, [`cmd/${clientId}/#`, `config/${clientId}`], 1)
        socket.write(Buffer.concat([subscribe, encodePublish(will.topic, 'online', 'status')]))
      },
      onAcknowledgement: (_type, packetId) => {
        if (packetId !== packetIds.status) return
        this.#online.set(device, socket)
        timer = setTimeout(report, REPORT_INTERVAL_MS * Math.random())
        if (!device.hasBeenOnline) this.#startNext()
        device.hasBeenOnline = true
      },
    })
    socket.on('error', ({ code }: NodeJS.ErrnoException) => {
      if (code !== 'ECONNREFUSED') return
      const others = brokers.filter(broker => broker !== device.broker)
      device.broker = others[Math.floor(Math.random() * others.length)]!
    })
    socket.on('close', () => {
      clearTimeout(timer)
      if (this.#online.delete(device)) this.#disconnects++
      setTimeout(() => this.#connect(device), RETRY_MS_MIN + (RETRY_MS_MAX - RETRY_MS_MIN) * Math.random())
    })
    this.#attempts++
    socket.write(
      encodeConnect({ version: 4, clientId, cleanSession, will, keepAliveSeconds: KEEP_ALIVE_SECONDS }),
    )
  }
}

function drop(socket: Socket): void {
  // Node.js cannot reset a TLS socket.
  if ('encrypted' in socket) socket.destroy()
  else socket.resetAndDestroy()
}

function openScanned({ broker, number }: Device, sink: PacketSink): Socket {
  const scanner = new PacketScanner(sink, 0)
  const callback = (length: number): boolean => {
    scanner.scan(readBuffer, readView, length)
    return true
  }
  return openSocket(
    { ...broker, localAddress: deviceAddress(number) },
    { buffer: readBuffer, callback },
  ).setNoDelay()
}

function encodePublish(topic: string, payload: string, kind: keyof typeof packetIds): Buffer {
  const retain = kind === 'status'
  return generate({ cmd: 'publish', topic, payload, qos: 1, dup: false, retain, messageId: packetIds[kind] })
}
