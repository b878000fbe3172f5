import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { chromium, type Page } from 'playwright-core'
import { runCli, spawnCli } from '../cli/run-cli.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import {
  addUser,
  allow,
  api,
  assertRevoked,
  change,
  leaveSession,
  localCounts,
  login,
  loginCode,
  mayPublish,
  PASSWORD,
  PERSISTENT,
} from './support.ts'
import { until } from '../support/polling.ts'
import { BrokerProcess } from '../support/broker-process.ts'

async function inBrowser({ adminUrl }: BrokerProcess, use: (page: Page) => Promise<void>): Promise<void> {
  const browser = await chromium.launch({
    executablePath: String(execFileSync('which', ['chromium'])).trim(),
  })
  try {
    const page = await browser.newPage({ viewport: { width: 390, height: 900 } })
    await page.goto((await runCli(['dashboard', '--admin', adminUrl])).stdout.trim())
    await use(page)
  } finally {
    await browser.close()
  }
}

describe('the directory with broker processes', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  const nodes: BrokerProcess[] = []

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-users-'))
    etcd = await startPrivateEtcd()
  })
  afterEach(async () => {
    await Promise.all(nodes.splice(0).map(node => node.stop('SIGKILL')))
    await etcd.close()
    await rm(directory, { recursive: true, maxRetries: 5 })
  })

  function start(
    id: string,
    flags: Record<string, string> = { 'auth.directory': 'true' },
    options = {},
  ): Promise<BrokerProcess> {
    const cluster = {
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
    }
    const node = BrokerProcess.withFlags(
      join(directory, id),
      { 'node.id': id, ...cluster, ...flags },
      options,
    )
    nodes.push(node)
    return node.untilReady()
  }

  it('creates and revokes a user on three nodes with workers, by command and in the browser', async () => {
    const flags = { 'auth.directory': 'true', 'node.workers': '2', 'sessions.replicationFactor': '1' }
    const [a, b, c] = await Promise.all([start('a', flags), start('b', flags), start('c', flags)])
    /** Uses enough client ids to reach both workers of the other nodes. */
    const loginEverywhere = async (name: string, secret: string) => {
      await change(a, 'POST', 'users', { users: [] })
      const password = Buffer.from(secret.trim())
      return Promise.all(
        Array.from({ length: 12 }, (_, i) =>
          login(i < 6 ? b : c, name, { clientId: `${name}${i}`, password }),
        ),
      )
    }
    const { stdout } = await runCli(['users', 'add', 'ann', '--generate', '--admin', a.adminUrl])
    const anns = await loginEverywhere('ann', stdout)
    await runCli(['users', 'delete', 'ann', '--admin', a.adminUrl])
    await Promise.all(anns.map(assertRevoked))

    await inBrowser(a, async page => {
      const dialog = page.getByRole('dialog')
      const press = (name: string) => page.getByRole('button', { name, exact: true }).first().click()
      const name = '<img src=x>'
      await page.getByRole('link', { name: 'Users' }).click()
      await press('Add a role')
      await dialog.getByLabel('Name', { exact: true }).fill('device')
      await press('Save')
      await press('Add a user')
      await dialog.getByLabel('Name', { exact: true }).fill(name)
      await dialog.getByLabel('Roles').fill('misspelt')
      await press('Save')
      await dialog.getByText('is not defined').waitFor()
      await dialog.getByLabel('Roles').fill('device')
      await press('Save')
      const clients = await loginEverywhere(name, await page.locator('pre').innerText())
      for (const client of clients) assert.ok(await mayPublish(client, `devices/${name}/state`))
      assert.equal(await page.locator('img').count(), 0)
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390)
      await press('Edit')
      await dialog.getByLabel('Superuser').check()
      await press('Save')
      await page.getByRole('cell', { name: 'superuser' }).waitFor()
      await press('Disable')
      await Promise.all(clients.map(assertRevoked))
      await press('Delete')
      await dialog.getByRole('button', { name: 'Delete' }).click()
      await page.getByText('No users.').waitFor()
    })
  })

  it('imports 100,000 users under traffic without losing a lease, and refuses one more', async () => {
    const [a, b] = await Promise.all([start('a'), start('b')])
    await change(a, 'PUT', 'roles/anonymous', { acl: [allow('#')] })
    const file = join(directory, 'users.csv')
    const importUsers = async (count: number) => {
      const rows = Array.from({ length: count }, (_, i) => `device-${i},${hash('sha256', PASSWORD)}\n`)
      await writeFile(file, `user_id,password_hash\n${rows.join('')}`)
      const format = ['--format', 'emqx', '--hash', 'sha256', '--salt-position', 'suffix']
      return spawnCli(['users', 'import', file, ...format, '--admin', a.adminUrl])
    }
    assert.match((await importUsers(100_001)).stderr, /DIRECTORY_FULL: nothing was imported.*PostgreSQL/)

    const [publisher, subscriber] = [await login(a, ''), await login(b, '')]
    await subscriber.subscribe('#')
    let output: string | undefined
    void importUsers(100_000).then(({ stdout, stderr }) => (output = stdout + stderr))
    await until(async () => {
      assert.ok(await mayPublish(publisher, 'traffic'))
      return output !== undefined
    })
    assert.match(output ?? '', /imported 100,?000 users/)
    assert.equal((await api(a, 'PUT', 'users/extra', {})).error?.code, 'DIRECTORY_FULL')
    for (const node of [b, await start('c')]) assert.equal(await loginCode(node, 'device-99999'), 0)
    for (const node of [a, b])
      assert.doesNotMatch(JSON.stringify(await api(node, 'GET', 'status')), /"event":"suspended"/)
  })

  it('keeps the rights and the binding of a session whose node is killed', async () => {
    const [a, b] = await Promise.all([start('a'), start('b')])
    await addUser(a, 'ann', { acl: [allow('allowed')] })
    await addUser(a, 'root', { superuser: true })
    await leaveSession(a, 'ann', '#')
    await until(async () =>
      JSON.stringify(await api(a, 'GET', 'status')).includes('"at":"b","behindSinceMs":null'),
    )
    const root = await login(b, 'root')
    await a.stop('SIGKILL')
    assert.equal(await loginCode(b, 'root', { clientId: 'ann' }), 0x85)
    for (const [index, topic] of ['denied', 'allowed'].entries())
      root.publish(topic, topic, { qos: 1, messageId: index + 1 })
    await until(async () => (await localCounts(b)).queued > 0)
    assert.equal(await loginCode(b, 'root', { clientId: 'ann' }), 0x85)
    assert.equal((await (await login(b, 'ann', PERSISTENT)).take('publish')).topic, 'allowed')
  })
})
