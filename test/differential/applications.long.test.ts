/** Real applications against three nodes with two workers each. */
import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import mqtt, { type MqttClient } from 'mqtt'
import { fetchNodeRed } from '../../scripts/fetch-node-red.ts'
import { ProcessCluster } from '../device-status/process-cluster.ts'
import { strictBarrierFlags } from '../support/broker-process.ts'
import { until } from '../support/polling.ts'

const LIGHT = 'home/kitchen/light'

/** No editor, no HTTP server and no connection except to the broker. */
const NODE_RED_SETTINGS = {
  flowFile: 'flows.json',
  credentialSecret: false,
  uiHost: '127.0.0.1',
  httpAdminRoot: false,
  httpNodeRoot: false,
  telemetry: { enabled: false, updateNotification: false },
  externalModules: { autoInstall: false, palette: { allowInstall: false }, modules: { allowInstall: false } },
}

/** For each filter, an input node whose messages an output node publishes to `seen/INDEX`. */
function flow(port: number, filters: readonly string[]): object[] {
  const common = { z: 'tab', broker: 'broker', qos: '1' }
  return [
    { id: 'tab', type: 'tab' },
    { id: 'broker', type: 'mqtt-broker', broker: '127.0.0.1', port, protocolVersion: '5', autoConnect: true },
    ...filters.flatMap((topic, index) => [
      { ...common, id: `in${index}`, type: 'mqtt in', topic, datatype: 'utf8', wires: [[`out${index}`]] },
      { ...common, id: `out${index}`, type: 'mqtt out', topic: `seen/${index}`, retain: 'false' },
    ]),
  ]
}

describe('applications on a cluster', function () {
  this.timeout(600_000)
  let cluster: ProcessCluster
  let directory: string
  let nodeRed: ChildProcess | undefined
  const clients: MqttClient[] = []

  async function connect(node: number): Promise<MqttClient> {
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${cluster.runningPorts[node]}`)
    clients.push(client)
    return client
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-node-red-'))
    cluster = await ProcessCluster.create({
      ...strictBarrierFlags,
      'node.workers': '2',
    })
    await cluster.startAll()
  })

  after(async () => {
    if (nodeRed?.kill('SIGKILL') === true) await once(nodeRed, 'exit')
    await Promise.all(clients.map(client => client.endAsync(true)))
    await cluster.close(false)
    await rm(directory, { recursive: true })
  })

  it('gives each of two Node-RED input nodes with overlapping filters its messages once', async () => {
    const [light, observer] = [await connect(1), await connect(2)]
    const seen: string[][] = [[], []]
    observer.on('message', (topic, payload) => seen[Number(topic.split('/')[1])]!.push(String(payload)))
    await observer.subscribeAsync('seen/+', { qos: 1 })
    await light.publishAsync(LIGHT, 'stored', { qos: 1, retain: true })

    const settings = join(directory, 'settings.js')
    await writeFile(settings, `module.exports = ${JSON.stringify(NODE_RED_SETTINGS)}`)
    await writeFile(
      join(directory, 'flows.json'),
      JSON.stringify(flow(cluster.runningPorts[0]!, ['home/#', LIGHT])),
    )
    const args = [fetchNodeRed(), '--no-telemetry', '--userDir', directory, '--settings', settings]
    nodeRed = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'inherit'] })
    const untilBothHave = (payload: string): Promise<void> =>
      until(() => {
        assert.equal(nodeRed?.exitCode, null, 'Node-RED has exited')
        return seen.every(payloads => payloads.includes(payload))
      }, `both input nodes have "${payload}"`)
    await untilBothHave('stored')

    const states = Array.from({ length: 10 }, (_, index) => `state ${index}`)
    await light.publishAsync('home/hall/door', 'open', { qos: 1 })
    for (const state of states) await light.publishAsync(LIGHT, state, { qos: 1 })
    await untilBothHave(states.at(-1)!)
    assert.deepEqual(seen, [
      ['stored', 'open', ...states],
      ['stored', ...states],
    ])
  })

  it('lets `mosquitto_sub --retained-only` dump all retained messages under live traffic', async () => {
    const [writer, sensor] = [await connect(0), await connect(1)]
    const topics = Array.from({ length: 5000 }, (_, index) => `site/config/${index}`)
    await Promise.all(
      topics.map(topic => writer.publishAsync(topic, Buffer.alloc(500), { qos: 1, retain: true })),
    )
    const traffic = setInterval(() => sensor.publish('site/power', '230'), 5)
    try {
      for (const port of cluster.runningPorts) {
        for (const qos of ['0', '1']) {
          // The tool exits at the first live message.
          const { stdout } = await promisify(execFile)('mosquitto_sub', [
            '-h',
            '127.0.0.1',
            '-p',
            String(port),
            '-q',
            qos,
            '-t',
            'site/#',
            '-F',
            '%t',
            '--retained-only',
            '-W',
            '120',
          ])
          const dumped = stdout.split('\n').filter(line => line !== '')
          assert.equal(dumped.length, topics.length, `messages dumped from port ${port} at QoS ${qos}`)
          assert.deepEqual(new Set(dumped), new Set(topics))
        }
      }
    } finally {
      clearInterval(traffic)
    }
  })
})
