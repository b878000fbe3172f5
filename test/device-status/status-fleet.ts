import assert from 'node:assert/strict'
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import mqtt, { type MqttClient } from 'mqtt'
import { polling } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'

/** Paho waits up to two minutes between attempts. */
const SETTLE_TIMEOUT_MS = Number(process.env['SETTLE_SECONDS'] ?? 180) * 1000
const LISTED_FAULTS_MAX = 40
const PROBE = 'probe'
const { eventually } = polling({ timeoutMs: SETTLE_TIMEOUT_MS, intervalMs: 1000 })

interface ClientSpec {
  readonly id: string
  readonly version: 4 | 5
  readonly isClean: boolean
}

interface Device extends ClientSpec {
  readonly library: string
  expected: 'online' | 'offline'
  /** `up` and `down`, as the device saw its connections. */
  readonly states: string[]
}

interface Subscriber extends ClientSpec {
  readonly child: ChildProcess
  /** Payloads in order of arrival, by device id. */
  readonly seen: Map<string, string[]>
}

/** Returns a Python interpreter that has Paho. */
export function pahoPython(): string | undefined {
  return ['/usr/bin/python3', 'python3'].find(
    python => spawnSync(python, ['-c', 'import paho.mqtt']).status === 0,
  )
}

/**
 * Devices with a retained "offline" will, which publish a retained "online" after each CONNACK, and subscribers to their status. Every
 * group of clients alternates between MQTT 3.1.1 and 5, and between clean and persistent sessions.
 */
export class StatusFleet {
  readonly #devices = new Map<string, Device>()
  readonly #subscribers: Subscriber[] = []
  readonly #clients: MqttClient[] = []
  readonly #leavers = new Map<Device, MqttClient>()
  readonly #children: ChildProcess[] = []

  /** A `leaver` never returns after `stopLeaverRetries`. */
  addMqttJs(port: number, count: number, role: 'device' | 'leaver'): void {
    for (const spec of clientSpecs(role, count)) {
      const device = this.#addDevice(spec, 'MQTT.js')
      const topic = `status/${spec.id}`
      const client = mqtt.connect(`mqtt://127.0.0.1:${port}`, {
        clientId: spec.id,
        protocolVersion: spec.version,
        clean: spec.isClean,
        properties: { sessionExpiryInterval: spec.isClean ? 0 : 3600 },
        will: { topic, payload: Buffer.from('offline'), qos: 1, retain: true },
      })
      client.on('connect', () => {
        noteState(device, 'up')
        client.publish(topic, 'online', { qos: 1, retain: true })
      })
      client.on('close', () => noteState(device, 'down'))
      client.on('error', () => undefined) // `close` follows
      this.#clients.push(client)
      if (role === 'leaver') this.#leavers.set(device, client)
    }
  }

  addPaho(port: number, count: number, python: string): void {
    const specs = clientSpecs('paho', count)
    for (const spec of specs) this.#addDevice(spec, 'Paho')
    const args = [join(import.meta.dirname, 'paho-devices.py'), String(port), JSON.stringify(specs)]
    this.#spawn(python, args, (id, state) => noteState(this.#devices.get(id)!, state))
  }

  addSubscribers(port: number, count: number): void {
    for (const spec of clientSpecs('subscriber', count)) {
      const args = [
        ['-h', '127.0.0.1', '-p', String(port), '-i', spec.id, '-V', spec.version === 5 ? '5' : '311'],
        ['-t', 'status/+', '-q', '1', '-v'],
        // mosquitto_sub subscribes on every connection. -R drops the retained messages, which would hide a lost or reordered live one.
        spec.isClean ? [] : ['-c', '-R'],
      ].flat()
      const seen = new Map<string, string[]>()
      const child = this.#spawn('mosquitto_sub', args, (topic, payload) => {
        seen.set(idOf(topic), [...(seen.get(idOf(topic)) ?? []), payload])
      })
      this.#subscribers.push({ ...spec, child, seen })
    }
  }

  stopLeaverRetries(): void {
    for (const client of this.#leavers.values()) client.options.reconnectPeriod = 0
  }

  /** Closes the leavers' remaining connections without DISCONNECT. */
  dropLeavers(): void {
    for (const [device, client] of this.#leavers) {
      device.expected = 'offline'
      client.stream.destroy()
    }
  }

  /** Waits until no client is stranded, and every status is right at the subscribers and in the retained store behind each port. */
  async verify(ports: readonly number[], stage: string): Promise<void> {
    const probe = randomUUID()
    await eventually(async () => {
      const stores = await Promise.all(ports.map(port => probeAndReadRetained(port, probe)))
      const live = this.#subscribers.filter(({ seen }) =>
        ports.every(port => seen.get(PROBE)?.includes(`${probe}:${port}`)),
      )
      const faults = [
        ...this.#subscribers
          .filter(subscriber => !live.includes(subscriber))
          .map(one => `${label(one, 'mosquitto_sub')} is stranded; exit code: ${one.child.exitCode}`),
        ...[...this.#devices.values()].flatMap(device => faultOf(device, stores, live) ?? []),
      ]
      if (faults.length > 0)
        assert.fail(
          [`${faults.length} clients are wrong ${stage}:`, ...faults.slice(0, LISTED_FAULTS_MAX)].join('\n'),
        )
    })
  }

  close(): void {
    for (const client of this.#clients) client.end(true)
    for (const child of this.#children) child.kill('SIGKILL')
  }

  #addDevice(spec: ClientSpec, library: string): Device {
    const device: Device = { ...spec, library, expected: 'online', states: [] }
    this.#devices.set(spec.id, device)
    return device
  }

  #spawn(program: string, args: string[], onLine: (key: string, value: string) => void): ChildProcess {
    const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] })
    createInterface({ input: child.stdout }).on('line', line =>
      onLine(...(line.split(' ') as [string, string])),
    )
    this.#children.push(child)
    return child
  }
}

function clientSpecs(prefix: string, count: number): ClientSpec[] {
  return Array.from({ length: count }, (_, index) => ({
    id: `${prefix}-${index}`,
    version: index % 4 < 2 ? 5 : 4,
    isClean: index % 2 === 1,
  }))
}

function noteState({ states }: Device, state: string): void {
  if (states.at(-1) !== state) states.push(state)
}

function idOf(topic: string): string {
  return topic.slice('status/'.length)
}

function label({ id, version, isClean }: ClientSpec, library: string): string {
  return `${id} (${library}, MQTT ${version === 5 ? '5' : '3.1.1'}, ${isClean ? 'clean' : 'persistent'})`
}

function faultOf(
  device: Device,
  stores: readonly Map<string, string>[],
  subscribers: readonly Subscriber[],
): string | undefined {
  const { id, expected, states } = device
  const isStranded = expected === 'online' && states.at(-1) !== 'up'
  const retained = stores.map(store => store.get(id) ?? 'none')
  const misled = subscribers.filter(({ seen }) => seen.get(id)?.at(-1) !== expected)
  if (!isStranded && misled.length === 0 && retained.every(status => status === expected)) return undefined
  const witness = misled[0] ?? subscribers[0]
  return [
    `${label(device, device.library)} ${isStranded ? 'is stranded' : `should be ${expected}`}`,
    `connection: ${states.join(' ')}`,
    `retained by node: ${retained.join(' ')}`,
    `wrong at ${misled.length} of ${subscribers.length} subscribers`,
    ...(witness
      ? [`${label(witness, 'mosquitto_sub')} saw: ${witness.seen.get(id)?.join(' ') ?? 'nothing'}`]
      : []),
  ].join('; ')
}

/** Returns a node's retained statuses by device id, and publishes a probe for the subscribers there. */
async function probeAndReadRetained(port: number, probe: string): Promise<Map<string, string>> {
  const client = await RawClient.open(port, 5)
  try {
    await client.connect({ clientId: '' })
    await client.subscribe('status/+')
    await client.publishThrough(`status/${PROBE}`, `${probe}:${port}`, { qos: 1 })
    const statuses = new Map<string, string>()
    for (let packets = await client.drain(); packets.length > 0; packets = await client.drain())
      for (const packet of packets)
        if (packet.cmd === 'publish' && packet.retain)
          statuses.set(idOf(packet.topic), String(packet.payload))
    return statuses
  } finally {
    await client.drop()
  }
}
