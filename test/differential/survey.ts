import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { NODES, ProcessCluster } from '../device-status/process-cluster.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import { polling } from '../support/polling.ts'
import { differences } from './comparison.ts'
import { generateScript } from './generator.ts'
import { ScriptClient } from './script-client.ts'
import { ScriptRun } from './script-run.ts'
import { ARCHIVE, type Script, SLOW_NODE } from './script.ts'

/** A repeat or a retained replay may follow the markers that end a round, so a difference must last this long to count. */
const SETTLE_MS = Number(process.env['SETTLE_SECONDS'] ?? 30) * 1000
const DIFFERENCES_SHOWN = 6
/** No node may fail over because the machine is busy. */
const LONG_LEASE = { 'coordination.leaseTtlMs': '60000', 'sessions.failoverAfterMs': '60000' }
const LONG_BATCHES = { 'routing.batchIntervalMs': '120' }

/** Call inside `describe`. Defines one test for each seed, which runs its script on Mosquitto, on one node and on a cluster. */
export function compareWithMosquitto(from: number, seeds: number): void {
  let directory: string
  let mosquitto: Mosquitto
  let single: BrokerProcess
  let cluster: ProcessCluster

  before(async function () {
    this.timeout(600_000)
    directory = await mkdtemp(join(tmpdir(), 'grapevine-differential-'))
    mosquitto = await Mosquitto.start(['allow_duplicate_messages false', 'set_tcp_nodelay true'])
    cluster = await ProcessCluster.create({ ...strictBarrierFlags, ...LONG_LEASE, 'node.workers': '2' })
    single = BrokerProcess.withFlags(directory, strictBarrierFlags)
    const nodes = NODES.map(node => cluster.start(node, undefined, node === SLOW_NODE ? LONG_BATCHES : {}))
    await Promise.all([single.untilReady(), ...nodes])
    await cluster.untilHealthy()
    await Promise.all([mosquitto.port, single.mqttPort, cluster.runningPorts[0]!].map(storeArchive))
  })

  after(async () => {
    await Promise.all([mosquitto.close(), single.kill(), cluster.close(false)])
    await rm(directory, { recursive: true })
  })

  for (let seed = from; seed < from + seeds; seed++)
    it(`agrees with Mosquitto on seed ${seed}`, async function () {
      this.timeout(600_000)
      const script = generateScript(seed)
      const reference = new ScriptRun(script, [mosquitto.port])
      const referenceFailure = await play(script, reference, 'Mosquitto')
      if (referenceFailure !== undefined) assert.fail(referenceFailure)
      const failures = await Promise.all([
        play(script, new ScriptRun(script, [single.mqttPort]), 'one node', reference),
        play(script, new ScriptRun(script, cluster.runningPorts), 'three nodes', reference),
      ])
      if (failures.some(failure => failure !== undefined)) assert.fail(failures.join('\n'))
    })
}

async function storeArchive(port: number): Promise<void> {
  const client = new ScriptClient('all', { name: 'archivist', version: 5, isPersistent: false }, () => {})
  await client.connect(port, true)
  await client.publish(ARCHIVE)
  await client.leave(0)
}

/** Plays the script up to the first round that fails or differs from `reference`, and describes that failure. */
async function play(
  script: Script,
  run: ScriptRun,
  broker: string,
  reference?: ScriptRun,
): Promise<string | undefined> {
  for (const [index, round] of script.rounds.entries()) {
    try {
      await run.playNextRound()
      if (reference === undefined) continue
      await polling({ timeoutMs: SETTLE_MS, intervalMs: 20 }).eventually(() => {
        const found = differences(script, index, reference, run)
        if (found.length > 0)
          throw new Error([`${found.length} differences`, ...found.slice(0, DIFFERENCES_SHOWN)].join('\n'))
      })
    } catch (error) {
      run.close()
      const steps = round.stages.flatMap((stage, number) =>
        stage.map(
          step =>
            `  ${number}. ${inspect(step, { depth: 1, breakLength: Infinity, compact: true, maxArrayLength: 0 })}`,
        ),
      )
      const place = `${script.name} on ${broker}, round ${index} (${round.title})`
      return [`${place}: ${(error as Error).message}`, 'The steps of the round, by stage:', ...steps].join(
        '\n',
      )
    }
  }
  run.close()
  return undefined
}
