import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { chromium, type Browser, type Page } from 'playwright-core'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { RawClient } from '../support/raw-client.ts'
import { followLink } from './browser.ts'

const SESSIONS = 100_000
const CONCURRENT_CONNECTS = 200

describe('the dashboard of a fleet', function () {
  this.timeout(600_000)
  const nodes: BrokerProcess[] = []
  let browser: Browser
  let page: Page
  let etcd: PrivateEtcd
  let directory: string

  async function start(nodeId: string, workers: number, options = {}): Promise<BrokerProcess> {
    const flags = {
      ...strictBarrierFlags,
      'node.id': nodeId,
      'node.workers': String(workers),
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
      'sessions.replicationFactor': '1',
      'queues.sessionBytesMax': String(2 ** 20),
    }
    const node = BrokerProcess.withFlags(join(directory, nodeId), flags, options)
    nodes.push(node)
    return await node.untilReady()
  }

  async function connect(index: number): Promise<RawClient> {
    const client = await RawClient.open(nodes[index % 2]!.mqttPort, 4)
    const connack = await client
      .connect({ clientId: `device-${index}`, clean: false })
      .catch((error: unknown) => assert.match(String(error), /waited \d+ ms for connack/))
    if (connack === undefined) {
      // An overloaded node serves the newest clients first, so the others time out and retry.
      await client.drop()
      return connect(index)
    }
    assert.equal(connack.returnCode, 0)
    return client
  }

  const open = (name: string) => followLink(page, name)
  const shows = (text: string | RegExp) => page.getByText(text).first().waitFor()
  const firstRowHas = (hasText: string | RegExp) => page.getByRole('row').nth(1).filter({ hasText }).waitFor()

  before(async () => {
    browser = await chromium.launch({ executablePath: String(execFileSync('which', ['chromium'])).trim() })
    directory = await mkdtemp(join(tmpdir(), 'grapevine-fleet-'))
    etcd = await startPrivateEtcd()
    const [first] = await Promise.all([start('a', 1), start('b', 2)])
    page = await browser.newPage()
    page.setDefaultTimeout(60_000)
    await page.goto(first.adminUrl)
  })

  afterEach(async function () {
    const shots = process.env['SCREENSHOTS']
    const name = `${this.currentTest?.title.replace(/\W+/g, '-')}.png`
    if (shots !== undefined) await page.screenshot({ path: join(shots, name) })
  })

  after(async () => {
    await browser?.close()
    await Promise.all(nodes.map(node => node.stop('SIGKILL')))
    await etcd?.close()
    await rm(directory, { recursive: true, force: true })
  })

  it('repeats the first search for clients if it fails', async () => {
    await page.route(/sorted-sessions/, route => route.abort(), { times: 1 })
    await open('Clients')
    await shows('No sessions found.')
    await open('Cluster')
  })

  it('finds the longest queue and the most drops among 100,000 sessions', async () => {
    await Promise.all(
      Array.from({ length: CONCURRENT_CONNECTS }, async (_, first) => {
        for (let index = first; index < SESSIONS; index += CONCURRENT_CONNECTS)
          await (await connect(index)).disconnect()
      }),
    )
    const publisher = await connect(0)
    for (const [index, messages, bytes] of [
      [73_411, 40, 1],
      [20_002, 25, 1],
      [88_888, 9, 400_000],
    ] as const) {
      const client = await connect(index)
      await client.subscribe(`to/${index}`, { qos: 1 })
      await client.disconnect()
      for (let i = 0; i < messages; i++)
        await publisher.publishThrough(`to/${index}`, Buffer.alloc(bytes), { qos: 1 })
    }
    await open('Clients')
    await shows('1–50 of 100,000 sessions')
    await page.getByLabel('Sort by').selectOption('Most dropped')
    await firstRowHas('device-88888')
    await page.getByLabel('State').selectOption('Offline')
    await shows('1–50 of 99,999 sessions')
    await publisher.disconnect()
    await page.getByLabel('Sort by').selectOption('Longest backlog')
    await firstRowHas('device-73411')
    await page.getByRole('button', { name: 'Next page' }).click()
    await shows('51–100 of 100,000 sessions')
    await page.getByRole('button', { name: 'Previous page' }).click()
    await firstRowHas('device-73411')
    assert.equal(await page.locator('[data-label=backlog]').first().innerText(), '40')
  })

  it('counts a node that is down, and says that its sessions are missing', async () => {
    await nodes[1]!.stop('SIGKILL')
    await open('Cluster')
    await page.getByRole('region', { name: 'Warnings' }).getByText('b is down').waitFor()
    await open('Clients')
    await shows(/No response from b\..* incomplete/)
    await open('Cluster')
    await shows(`${nodes.length - 1} of ${nodes.length}`)
    await page.getByRole('row', { name: 'b down' }).waitFor()
    await page.locator('.health', { hasText: 'b is down' }).getByRole('link', { name: 'Runbook' }).click()
    await page.getByRole('heading', { name: /^A node is/ }).waitFor()
  })
})
