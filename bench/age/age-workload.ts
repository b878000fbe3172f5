/** The clients of `bench age`. The fleet and all rates are constant, but most names are used only once. */
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { MessageLedger } from './message-ledger.ts'
import { RoamingClient, type RoamingClientOptions } from './roaming-client.ts'

const WAKE_INTERVAL_MS = 60_000
const AWAKE_MS = 1000
/** Each device receives this many commands per wake, on average. */
const COMMANDS_PER_WAKE = 2
const DEVICES_PER_BACKEND = 60
const DEVICES_PER_JOB_RUNNER = 15
const JOB_INTERVAL_MS = 10_000
const CONSUMERS = 3
const REDEPLOY_INTERVAL_MS = 30_000
const DEVICE_EXPIRY_SECONDS = 86_400
/** The session expiry of jobs and consumers. */
export const SHORT_EXPIRY_SECONDS = 60
/** Above the default of `retained.inlineBytesMax`, so that the payload is stored on two nodes only. */
const LARGE_PAYLOAD = 'x'.repeat(2000)
/** Time for each step of `finish`. */
const FINISH_TIMEOUT_MS = 120_000

export interface WorkloadCounts {
  wakes: number
  jobs: number
  consumers: number
  /** Reports and commands. */
  acknowledged: number
}

export class AgeWorkload {
  readonly #common: Pick<RoamingClientOptions, 'choosePort' | 'signal'>
  readonly #ledger = new MessageLedger()
  readonly #devices: readonly RoamingClient[]
  readonly #consumers: RoamingClient[] = []
  /** Each device's last acknowledged retained status, by topic. */
  readonly #statuses = new Map<string, string>()
  readonly #counts = { wakes: 0, jobs: 0, consumers: 0 }
  readonly #loops: Promise<void>[] = []
  #isFinishing = false
  readonly #migrationsMs: number[] = []
  #sessionsLost = 0

  constructor(devices: number, common: Pick<RoamingClientOptions, 'choosePort' | 'signal'>) {
    this.#common = common
    this.#devices = Array.from(
      { length: devices },
      (_, device) =>
        new RoamingClient({
          ...common,
          clientId: `device-${device}`,
          expirySeconds: DEVICE_EXPIRY_SECONDS,
          willTopic: `wills/device-${device}`,
          onMessage: (topic, payload) => this.#ledger.receive(payload, topic.endsWith('/qos2')),
          onMigration: ms => this.#migrationsMs.push(ms),
          onSessionLost: () => this.#sessionsLost++,
        }),
    )
  }

  get counts(): WorkloadCounts {
    return { ...this.#counts, acknowledged: this.#ledger.acknowledged }
  }

  /** Acknowledged messages that have not arrived, such as commands for sleeping devices. */
  get inflight(): number {
    return this.#ledger.missing.length
  }

  /** Returns the latencies of the migrations since the last call. */
  takeMigrationsMs(): number[] {
    return this.#migrationsMs.splice(0)
  }

  /** Creates the subscriptions, and then starts the traffic. */
  async start(): Promise<void> {
    for (let slot = 0; slot < CONSUMERS; slot++) await this.#deployConsumer(slot)
    for (const [device, client] of this.#devices.entries()) {
      await client.wake()
      await client.subscribe([`commands/${device}/#`], 2)
      await client.sleep()
    }
    const devices = this.#devices.length
    const backends = Array.from({ length: Math.ceil(devices / DEVICES_PER_BACKEND) }, (_, backend) =>
      this.#client(`backend-${backend}`, { expirySeconds: DEVICE_EXPIRY_SECONDS }),
    )
    await Promise.all(backends.map(backend => backend.wake()))
    const commandIntervalMs = (WAKE_INTERVAL_MS * backends.length) / devices / COMMANDS_PER_WAKE
    this.#repeat(backends.length, commandIntervalMs, i => this.#command(backends[i] as RoamingClient))
    this.#repeat(devices, WAKE_INTERVAL_MS, device => this.#wake(device))
    this.#repeat(Math.ceil(devices / DEVICES_PER_JOB_RUNNER), JOB_INTERVAL_MS, () => this.#runJob())
    this.#repeat(CONSUMERS, REDEPLOY_INTERVAL_MS, slot => this.#deployConsumer(slot))
  }

  /** Ends the traffic, collects the outstanding messages, and reads the retained ones on each port. Returns the violations. */
  async finish(ports: readonly number[]): Promise<string[]> {
    this.#isFinishing = true
    const violations: string[] = []
    if (!(await inTime(Promise.all(this.#loops)))) return ['some clients never got a response']
    if (!(await inTime(Promise.all(this.#devices.map(device => device.wake())))))
      violations.push('some devices could not connect at the end')
    await this.#until(() => this.inflight === 0)
    const { missing, duplicates } = this.#ledger
    if (missing.length > 0)
      violations.push(`${missing.length} acknowledged messages were lost: ${missing.slice(0, 5).join('; ')}`)
    if (duplicates > 0) violations.push(`${duplicates} QoS 2 commands arrived twice`)
    if (this.#sessionsLost > 0) violations.push(`${this.#sessionsLost} sessions of devices were lost`)
    return [...violations, ...(await Promise.all(ports.map(port => this.#checkRetained(port)))).flat()]
  }

  async #wake(device: number): Promise<void> {
    const client = this.#devices[device] as RoamingClient
    const wake = ++this.#counts.wakes
    await client.wake()
    await client.subscribe([`replies/${wake}/+`], 1)
    await this.#ledger.send(`report of device ${device}`, payload =>
      client.publish(`reports/${device}/${wake}`, payload, wake % 2 === 0 ? 2 : 1),
    )
    await client.publish(`status/${device}`, String(wake), 1, true)
    this.#statuses.set(`status/${device}`, String(wake))
    await sleep(AWAKE_MS)
    await client.unsubscribe(`replies/${wake}/+`)
    await client.sleep()
  }

  #command(backend: RoamingClient): Promise<void> {
    const device = randomInt(this.#devices.length)
    const qos = randomInt(2) === 0 ? 1 : 2
    return this.#ledger.send(`QoS ${qos} command for device ${device}`, payload =>
      backend.publish(`commands/${device}/${this.#ledger.acknowledged}/qos${qos}`, payload, qos),
    )
  }

  /** In turn, a job has a clean session, ends its persistent session, or leaves it to expire. */
  async #runJob(): Promise<void> {
    const job = ++this.#counts.jobs
    const expirySeconds = job % 3 === 0 ? 0 : SHORT_EXPIRY_SECONDS
    const client = this.#client(`job-${job}`, { expirySeconds, willTopic: `wills/job-${job}` })
    const [state, result] = [`jobs/${job}/state`, `jobs/${job}/result`]
    await client.wake()
    await client.subscribe([state, `$share/job-${job}/jobs/${job}/+`], 1)
    await client.publish(state, 'running', 1, true)
    await client.publish(result, job % 10 === 0 ? LARGE_PAYLOAD : 'done', 2, true)
    await sleep(AWAKE_MS)
    for (const topic of [state, result]) await client.publish(topic, '', 1, true)
    await client.sleep(job % 3 === 1)
  }

  /** Starts a consumer under a new id, and then stops the slot's previous one. Every second one leaves its session to expire. */
  async #deployConsumer(slot: number): Promise<void> {
    const id = ++this.#counts.consumers
    const client = this.#client(`consumer-${id}`, {
      expirySeconds: SHORT_EXPIRY_SECONDS,
      onMessage: (_topic, payload) => this.#ledger.receive(payload, false),
    })
    await client.wake()
    // At QoS 2, a message that is in flight to an ending session must not go to another member.
    await client.subscribe(['$share/consumers/reports/#'], 1)
    await this.#consumers[slot]?.sleep(id % 2 === 0)
    this.#consumers[slot] = client
  }

  async #checkRetained(port: number): Promise<string[]> {
    const retained = new Map<string, string>()
    const client = this.#client(`reader-${port}`, {
      expirySeconds: 0,
      choosePort: () => port,
      onMessage: (topic, payload) => retained.set(topic, payload),
    })
    // The statuses are requested last, so their arrival also ends the wait for job topics.
    void client.wake().then(() => client.subscribe(['jobs/#', 'status/+'], 1))
    const countWrong = (): number =>
      [...this.#statuses].filter(([topic, status]) => retained.get(topic) !== status).length
    await this.#until(() => countWrong() === 0)
    const uncleared = [...retained.keys()].filter(topic => topic.startsWith('jobs/'))
    return [
      ...(countWrong() > 0 ? [`${countWrong()} retained statuses are missing or outdated on a node`] : []),
      ...(uncleared.length > 0 ? [`${uncleared.length} cleared topics are retained: ${uncleared[0]}`] : []),
    ]
  }

  #client(clientId: string, options: Partial<RoamingClientOptions> & { expirySeconds: number }) {
    return new RoamingClient({ ...this.#common, clientId, ...options })
  }

  /** Starts `count` evenly staggered loops. A step that overruns its interval skips turns, so that no burst follows an outage. */
  #repeat(count: number, intervalMs: number, step: (index: number) => Promise<void>): void {
    const loop = async (index: number): Promise<void> => {
      for (let dueMs = performance.now() + (intervalMs * index) / count; ; await step(index)) {
        await this.#until(() => this.#isFinishing, dueMs - performance.now())
        if (this.#isFinishing || this.#common.signal.aborted) return
        dueMs += intervalMs * Math.max(1, Math.ceil((performance.now() - dueMs) / intervalMs))
      }
    }
    for (let index = 0; index < count; index++) this.#loops.push(loop(index))
  }

  /** Checks `isDone` every two seconds, and also returns after the timeout or an abort. */
  async #until(isDone: () => boolean, timeoutMs = FINISH_TIMEOUT_MS): Promise<void> {
    const endMs = performance.now() + timeoutMs
    while (!isDone() && performance.now() < endMs && !this.#common.signal.aborted)
      await sleep(Math.min(2000, endMs - performance.now() + 1))
  }
}

function inTime(work: Promise<unknown>): Promise<boolean> {
  return Promise.race([work.then(() => true), sleep(FINISH_TIMEOUT_MS, false, { ref: false })])
}
