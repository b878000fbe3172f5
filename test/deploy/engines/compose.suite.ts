import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt from 'mqtt'
import manifest from '../../../package.json' with { type: 'json' }
import { polling } from '../../support/polling.ts'
import { queriesWithoutData, query } from './dashboard-queries.ts'
import { Load } from './load.ts'
import { adapt, checkout, manualCommands, saveLogsOfFailure, shell } from './shell.ts'

const NODES = ['node-0', 'node-1', 'node-2']
const BALANCER = { host: '127.0.0.1', port: 1883 }
const PROMETHEUS = 'http://127.0.0.1:9090'
const { eventually } = polling({ timeoutMs: 300_000, intervalMs: 2000 })

/** The commands are those at the top of each file, without Grafana. build.sh has built the images. */
const PROJECTS = [
  {
    file: 'compose.yaml',
    name: 'grapevine-test-external',
    built: NODES,
    setup: '',
    up: `docker compose up --detach ${NODES.join(' ')} balancer prometheus`,
  },
  {
    file: 'compose.managed.yaml',
    name: 'grapevine-test-managed',
    built: [...NODES, 'certs'],
    setup: `
      docker compose run --rm certs
      docker compose run --rm node-0 etcd init --config /etc/grapevine/node.yaml`,
    up: 'docker compose up --detach',
  },
]

for (const { file, name, built, setup, up } of PROJECTS)
  describe(`${file} in Docker`, function () {
    this.timeout(1_200_000)
    const sh = shell(join(checkout, 'deploy/container'), {
      COMPOSE_FILE: file,
      COMPOSE_PROJECT_NAME: name,
      ADMIN_TOKEN: 'the-token-of-the-operator',
      VIEWER_TOKEN: 'the-token-of-the-viewer',
    })
    const down = (): Promise<string> => sh('docker compose --profile setup down --volumes --timeout 0')
    const healthy = (): Promise<string> =>
      sh('docker compose exec node-0 grapevine status --wait healthy --nodes 3 --timeout 5m')
    const saveLogs = saveLogsOfFailure(sh, 'docker compose logs --no-color')
    let load: Load

    async function start(variables = {}): Promise<void> {
      await down()
      await sh(`${setup}\n${up}`, variables)
      await healthy()
      load = new Load(BALANCER)
      await load.start()
    }

    async function stop(): Promise<void> {
      await load?.stop()
      await down()
    }

    describe('as a new cluster', () => {
      before(() => start())
      afterEach(saveLogs)
      after(stop)

      it('delivers through the load balancer', () => load.assertNothingLost())

      if (file === 'compose.yaml')
        it('gives Prometheus data for every query of the Grafana dashboard', async () => {
          await sh('docker compose exec node-0 grapevine queues create orders --filter load/0')
          await eventually(async () => assert.deepEqual(await query(PROMETHEUS, 'up'), [1, 1, 1]))
          let round = 0
          await eventually(async () => {
            // A latency has a value only if it was measured between two scrapes.
            const client = await mqtt.connectAsync(BALANCER)
            await client.subscribeAsync(`round/${round++}`)
            await client.endAsync()
            assert.deepEqual(await queriesWithoutData(PROMETHEUS), [])
          })
        })
      else
        it('runs commands in a container with its configuration', async () => {
          assert.match(
            await eventually(() => sh('docker compose exec node-1 grapevine etcd status')),
            /node-2/,
          )
        })

      it('loses nothing while a killed node fails over, and when it returns', async () => {
        await sh('docker compose kill node-1')
        await load.assertNothingLost()
        await sh('docker compose start node-1')
        await healthy()
        await load.assertNothingLost()
      })

      it('loses nothing when all containers are removed and created again', async () => {
        await sh(`docker compose down; ${up}`)
        await healthy()
        await load.assertNothingLost()
      })
    })

    describe('as a cluster of the latest release', () => {
      let directory: string

      before(async () => {
        directory = mkdtempSync(join(tmpdir(), 'grapevine-compose-'))
        const override = join(directory, 'released.json')
        const services = Object.fromEntries(
          built.map(service => [service, { image: 'grapevine-test:released' }]),
        )
        writeFileSync(override, JSON.stringify({ services }))
        await start({ COMPOSE_FILE: `${file}:${override}` })
      })
      afterEach(saveLogs)
      after(async () => {
        await stop()
        rmSync(directory, { recursive: true })
      })

      it("is upgraded by the manual's commands, one node at a time, and loses nothing", async () => {
        const since = Date.now() / 1000
        const [commands] = manualCommands('DOCKER.md', 'Rolling upgrade with Compose')
        await sh(adapt(commands, 'docker compose build', ''))
        const events = await sh(`docker events --since ${since} --until ${Date.now() / 1000} \
          --filter label=com.docker.compose.project=${name} --filter event=die --filter event=start \
          --format '{{.Action}} {{index .Actor.Attributes "com.docker.compose.service"}}'`)
        assert.deepEqual(
          events.split('\n'),
          NODES.flatMap(node => [`die ${node}`, `start ${node}`]),
        )
        for (const node of NODES)
          assert.equal(await sh(`docker compose exec ${node} grapevine --version`), manifest.version)
        await load.assertNothingLost()
      })
    })
  })
