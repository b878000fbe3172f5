import assert from 'node:assert/strict'
import { join } from 'node:path'
import { chromium, type Browser, type Page } from 'playwright-core'
import { createLogger } from '../../src/observability/logger.ts'
import { until } from '../support/polling.ts'
import { runCli } from '../cli/run-cli.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { chromiumOnPath, followLink } from './browser.ts'

const views = [
  { width: 1280, colorScheme: 'light' },
  { width: 1280, colorScheme: 'dark' },
  { width: 390, colorScheme: 'light' },
  { width: 390, colorScheme: 'dark' },
] as const

/** Optional directory for screenshots. */
const shots = process.env['SCREENSHOTS']

describe('the dashboard in Chromium', function () {
  this.timeout(120_000)
  let mesh: RealMesh
  let browser: Browser

  before(async function () {
    const executablePath = chromiumOnPath()
    if (executablePath === undefined) this.skip()
    // Launch Chromium before the nodes, because its startup could starve them of CPU.
    browser = await chromium.launch({ executablePath })
  })

  after(() => browser?.close())

  /** Polls until the node accepts the client or, if `isWanted` is false, until the node refuses it. Bans propagate with a delay. */
  async function untilAccepts(index: number, clientId: string, isWanted: boolean): Promise<void> {
    const isAccepted = (): Promise<boolean> =>
      mesh.connect(index, clientId).then(
        () => true,
        () => false,
      )
    await until(async () => (await isAccepted()) === isWanted)
  }

  it('reloads once when a sign-on proxy redirects, and shows why its JWT was refused', async () => {
    const proxied = await RealMesh.start({
      nodeIds: ['node-0'],
      store: 'shared',
      config: { admin: { port: 0 } },
    })
    const page = await browser.newPage()
    let loadCount = 0
    try {
      await page.on('load', () => loadCount++).goto(proxied.node(0).adminUrl)
      await page.getByText('seen by node-0').waitFor()
      await page.route(/api\/v1/, route => route.fulfill({ status: 302, headers: { location: '/login' } }))
      await until(() => loadCount === 2)
      await page.getByText('Reload the page to sign in.').waitFor()
      const error = { code: 'UNAUTHORIZED', message: 'the JWT was refused: it has expired' }
      await page.route(/api\/v1/, route => route.fulfill({ status: 401, json: { error } }))
      await page.getByText(error.message).waitFor()
      assert.equal(loadCount, 2)
    } finally {
      await page.close()
      await proxied.close()
    }
  })

  it('asks for a token, and shows a viewer which actions are unavailable @ci', async () => {
    const admin = {
      port: 0,
      viewers: ['wall=the-token-of-the-wall'],
      operators: ['ann=the-token-of-ann-herself'],
    }
    const guarded = await RealMesh.start({ nodeIds: ['node-0'], store: 'shared', config: { admin } })
    const page = await browser.newPage()
    try {
      await page.goto(`${guarded.node(0).adminUrl}/#/operations`)
      const refusal = page.getByRole('dialog').getByText('The node refused this token.')
      for (const [index, token] of ['a guess', 'tökęn', 'the-token-of-the-wall'].entries()) {
        await page.getByRole('textbox', { name: 'Token' }).fill(token)
        assert.equal(await refusal.isVisible(), index > 0)
        await page.getByRole('button', { name: 'Continue' }).click()
      }
      await page.getByText('Signed in as wall, a viewer').waitFor()
      await page.getByText(/^node-\d accepts clients/).waitFor()
      for (const name of ['Switch to etcd', 'Drain'])
        assert.equal(await page.getByRole('button', { name, exact: true }).isDisabled(), true)
      const client = await guarded.connect(0, 'safe')
      await client.publishAsync('vault', 'secret', { qos: 1, retain: true })
      await followLink(page, 'Topics')
      await page.getByRole('button', { name: 'vault', exact: true }).click()
      await page.getByText('Payloads require an operator token.').waitFor()
      assert.doesNotMatch(await page.content(), /secret/)
      await followLink(page, 'Messages')
      await page.getByRole('button', { name: /vault/ }).first().click()
      await page.getByText('Payloads require an operator token.').waitFor()
      assert.doesNotMatch(await page.content(), /secret/)
    } finally {
      await page.close()
      await guarded.close()
    }
  })

  it('signs in with the link from grapevine dashboard, in a new tab and at the token prompt @ci', async () => {
    const config = { auth: { directory: true } }
    const guarded = await RealMesh.start({ nodeIds: ['node-0'], store: 'shared', config })
    const { adminUrl } = guarded.node(0)
    try {
      const link = (await runCli(['dashboard', '--admin', adminUrl])).stdout.trim()
      for (const isPrompting of [false, true]) {
        const page = await browser.newPage()
        if (isPrompting) {
          await page.goto(adminUrl)
          await page.getByRole('dialog').waitFor()
        }
        await page.goto(link, { waitUntil: 'commit' })
        await page.getByText('seen by node-0').waitFor()
        assert.equal(page.url(), `${adminUrl}/#/`)
        await page.close()
      }
    } finally {
      await guarded.close()
    }
  })

  for (const [index, { width, colorScheme }] of views.entries()) {
    describe(`${width} pixels wide, ${colorScheme}${index === 0 ? ' @ci' : ''}`, () => {
      /** CI runs every test in the first view. In the narrow light view, it runs only the tests with this tag. */
      const narrowCi = index === 2 ? ' @ci' : ''
      let page: Page
      /** Console messages, page errors and requests to other origins. Any entry fails the test. */
      const faults: string[] = []

      // Each view has its own cluster, because the history of an earlier view would satisfy its waits too early.
      before(async () => {
        const logger = () =>
          createLogger({ level: 'error', format: 'json', destination: { write: () => undefined } })
        mesh = await RealMesh.start({ logger, config: strictBarrier })
        const url = mesh.node(0).adminUrl
        page = await browser.newPage({ viewport: { width, height: 900 }, colorScheme })
        page.on('console', message => faults.push(`console: ${message.text()} ${message.location().url}`))
        page.on('pageerror', error => faults.push(`error: ${error.message}`))
        page.on('request', request => {
          if (!/^data:/.test(request.url()) && new URL(request.url()).origin !== url)
            faults.push(`request to ${request.url()}`)
        })
        await page.goto(url)
      })

      afterEach(async function () {
        await screenshot(this.currentTest?.title ?? '')
        const [wide, shown] = await page.evaluate(() => [document.documentElement.scrollWidth, innerWidth])
        assert.equal(wide, shown, 'the page scrolls sideways')
        await assertButtonsAreOnScreen()
        assert.deepEqual(faults.splice(0), [])
        await mesh.endClients()
      })

      after(async () => {
        await page?.close()
        await mesh?.close()
      })

      const screenshot = async (title: string): Promise<void> => {
        const name = `${title.replace(/\W+/g, '-')}-${width}-${colorScheme}.png`
        if (shots !== undefined) await page.screenshot({ path: join(shots, name), fullPage: true })
      }
      const goTo = (name: string): Promise<void> => followLink(page, name)
      const press = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click()
      const row = (...texts: string[]) =>
        texts.reduce((rows, text) => rows.filter({ hasText: text }), page.getByRole('row')).first()

      const assertButtonsAreOnScreen = async (): Promise<void> => {
        const outside = await page.evaluate(() =>
          Array.from(document.querySelectorAll('button, nav a'))
            .filter(button => button.getBoundingClientRect().right > innerWidth)
            .map(button => button.textContent),
        )
        assert.deepEqual(outside, [])
      }

      it(`shows the resource use and replica lag of another node${narrowCi}`, async () => {
        await goTo('Cluster')
        const cells = row('node-2', 'in sync').getByRole('cell')
        for (const text of [/^[\d,]+ %$/, /^[\d.,]+ [MG]iB$/, /^[\d,]+ ms$/])
          await cells.filter({ hasText: text }).first().waitFor()
      })

      it(`shows live topics with JSON, binary, markup and 1 MiB payloads${narrowCi}`, async () => {
        const root = `plant-${width}-${colorScheme}`
        const sensor = await mesh.connect(1, 'sensor')
        const publish = (leaf: string, payload: string | Buffer) =>
          sensor.publishAsync(`${root}/${leaf}`, payload, { qos: 1 })
        const apply = async (): Promise<void> => {
          await Promise.all([page.waitForResponse(new RegExp(`topics\\?filter=${root}`)), press('Apply')])
        }
        const shows = (text: string) => page.getByLabel('Payload', { exact: true }).getByText(text).waitFor()
        await goTo('Topics')
        await page.getByLabel('Topic filter').fill(`${root}/#`)
        await apply()
        await publish('json', '{"serial":12345678901234567890,"tags":[]}')
        await publish('binary', Buffer.from([0xde, 0xad, 0, 0x41]))
        await publish('<b>markup</b>', '<img src=x onerror=alert(1)>')
        await publish('large', Buffer.alloc(2 ** 20 - 100, 'x'))
        for (let i = 0; i < 600; i++) sensor.publish(`${root}/devices/${i}`, '1')
        await publish('devices/0', '1')
        await apply()
        await page.getByText('More topics match than are shown').waitFor()

        await press(`${root}/binary`)
        await shows('0000  de ad 00 41')
        await press(`${root}/<b>markup</b>`)
        await shows('<img src=x onerror=alert(1)>')
        await press(`${root}/large`)
        await page.getByText('Showing the first 4 KiB of 1,024 KiB.').waitFor()
        await press(`${root}/devices`)
        await press(`${root}/devices/7`)
        await press(`Expand ${root}/devices`)
        await press(`${root}/json`)
        await shows('{ "serial": 12345678901234567890, "tags": [] }')
        await press('Hex')
        await shows('7b 22 73 65')
        await press('JSON')
        await publish('json', '{"serial":2}')
        await shows('"serial": 2')
      })

      it(`lists the clients of other nodes, and shows one client's subscriptions and messages${narrowCi}`, async () => {
        const valveId = `valve-${width}-${colorScheme}`
        const valve = await mesh.connect(2, valveId, { properties: { sessionExpiryInterval: 600 } })
        await valve.subscribeAsync(`${valveId}/+`, { qos: 1 })
        await valve.endAsync()
        const sender = await mesh.connect(1, 'sender')
        await sender.publishAsync(`${valveId}/set`, '{"open":"<i>half</i>"}', { qos: 1 })
        await goTo('Clients')
        await row('sender', 'connected', 'node-1').waitFor()
        await row(valveId, 'node-2').waitFor()
        await assertButtonsAreOnScreen()
        await goTo(valveId)
        await row(`${valveId}/+`).waitFor()
        await row(`${valveId}/set`).getByText('{"open":"<i>half</i>"}').click()
        await page.getByText('"open": "<i>half</i>"').waitFor()
      })

      it('shows the subscription propagation time', async () => {
        await goTo('Cluster')
        await row('node-2', 'ready').waitFor()
        const spread = page.locator('.tiles div', { hasText: 'propagation time' })
        const panel = await mesh.connect(1, 'panel')
        await panel.subscribeAsync('spreads')
        await spread.getByText(/\d ms/).waitFor()
      })

      it('explains where a message would go', async () => {
        const panel = await mesh.connect(1, 'panel')
        await panel.subscribeAsync('site/+/temperature')
        await goTo('Routing')
        await page.getByLabel('Topic', { exact: true }).fill('site/7/temperature')
        await press('Explain')
        await row('node-1', 'a client subscribes to site/+/temperature').waitFor()
        await page
          .getByRole('listitem')
          .getByText(/^node-1 to accept it/)
          .waitFor()
      })

      it(`traces a message from its publisher to a subscriber on another node${narrowCi}`, async () => {
        const [panel, sensor] = [await mesh.connect(1, 'panel'), await mesh.connect(0, 'sensor')]
        await panel.subscribeAsync('site/#', { qos: 1 })
        await goTo('Routing')
        await page.getByLabel('Topic or filter').fill('site/#')
        await press('Trace')
        await page.getByText('Tracing for').waitFor()
        const way = page.getByRole('list', { name: 'A message on site/7/temperature' })
        // Publish repeatedly, because node-1 starts tracing only once it has been notified of the trace.
        while (!(await way.getByText('received by node-1').first().isVisible())) {
          await sensor.publishAsync('site/7/temperature', '21.5', { qos: 1 })
          await page.waitForResponse(/traces/)
        }
        const whole = way.filter({ hasText: 'received by node-1' }).filter({ hasText: 'published at node-0' })
        await whole.getByText('acknowledged by panel').first().waitFor()
        assert.match(await whole.first().innerText(), /from sensor\s+QoS 1, 4 B/)
      })

      it('shows in Explain and in the trace of a client that an offline client misses a QoS 0 message', async () => {
        const sleeper = await mesh.connect(1, 'sleeper', { properties: { sessionExpiryInterval: 60 } })
        await sleeper.subscribeAsync('wake/#', { qos: 1 })
        await sleeper.endAsync()
        await goTo('Routing')
        await page.getByLabel('Topic', { exact: true }).fill('wake/up')
        await press('Explain')
        await row('sleeper', 'queued: the client is offline').waitFor()
        await page.getByLabel('QoS').selectOption('0')
        await row('sleeper', 'not delivered: the client is offline').waitFor()
        await page.getByLabel('From or to the client').fill('sleeper')
        await press('Trace')
        const outcome = page.getByText('not delivered to sleeper on node-1: the client was offline')
        while (!(await outcome.first().isVisible())) {
          await mesh.node(0).publish({ topic: 'wake/up', payload: 'x', qos: 0 })
          await page.waitForResponse(/traces/)
        }
        await screenshot('outcomes')
        await (await mesh.connect(1, 'sleeper')).endAsync()
      })

      it('shows why a client disconnected', async () => {
        const clientId = '<img src=x onerror=alert(1)> "pump"\u202e'
        const pump = await mesh.connect(2, clientId, { username: 'ann', password: 'x' })
        const gone = new Promise(resolve => pump.once('close', () => resolve(undefined)))
        pump.publish('$SYS/uptime', 'denied')
        pump.publish('a/'.repeat(200), 'too deep', { qos: 1 })
        await gone
        await goTo('Clients')
        await page.getByLabel('Client id, or part of it').fill(clientId)
        await press('Open client')
        await row('disconnected', 'topic has too many levels').waitFor()
        await row('publish denied', '$SYS/uptime').waitFor()
        await page.getByRole('heading', { name: '<img src=x onerror=alert(1)> "pump"\\u{202e}' }).waitFor()
      })

      it('kicks a client, and bans it until the ban is lifted', async () => {
        const gone = async (name: string): Promise<void> => {
          const client = await mesh.connect(1, 'visitor')
          const closed = new Promise(resolve => client.once('close', () => resolve(undefined)))
          await press(name)
          await page.getByRole('dialog').getByRole('button', { name }).click()
          await closed
        }
        await goTo('Clients')
        await page.getByLabel('Client id, or part of it').fill('visitor')
        await press('Open client')
        await gone('Disconnect')
        await gone('Ban')
        await untilAccepts(2, 'visitor', false)
        await goTo('Clients')
        await page.getByText('Refused connections').click()
        await row('visitor', 'an operator has banned', 'node-2').waitFor()
        await screenshot('refused connections')
        await goTo('Operations')
        await row('visitor').waitFor()
        await assertButtonsAreOnScreen()
        await row('visitor').getByRole('button', { name: 'Lift ban' }).click()
        await page.getByText('No bans.').waitFor()
        await untilAccepts(2, 'visitor', true)
      })

      it('publishes a retained message and deletes it', async () => {
        await goTo('Messages')
        await page.getByLabel('Topic', { exact: true }).fill('site/<b>lamp</b>')
        await page.getByLabel('Message').fill('{"on": "<script>alert(1)</script>"}')
        await page.getByLabel('Retain').check()
        await press('Publish')
        await page.getByText('Published to site/<b>lamp</b>').waitFor()
        await goTo('Routing')
        await goTo('Messages')
        await row('site/<b>lamp</b>').waitFor()
        await assertButtonsAreOnScreen()
        await page.getByRole('searchbox').fill('LAMP')
        await press('Search')
        await press('site/<b>lamp</b>')
        await page.getByText('"on": "<script>alert(1)</script>"').waitFor()
        await press('Delete')
        await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click()
        await page.getByText('This topic has no retained message.').waitFor()
        await row('site/<b>lamp</b>').waitFor({ state: 'detached' })
      })

      it('creates a queue, shows its messages and republishes them', async () => {
        const name = `jobs-${width}-${colorScheme}`
        await goTo('Queues')
        await page.getByLabel('Name').fill(name)
        await page.getByLabel('Topic filters').fill(`${name}/#`)
        // Wait for the response before publishing: the admin API delays it, for a bounded time, until every node routes to the queue.
        await Promise.all([page.waitForResponse(new RegExp(`queues/${name}$`)), press('Create')])
        const publisher = await mesh.connect(1, 'publisher')
        await publisher.publishAsync(`${name}/1`, 'paint the fence', { qos: 1 })
        await press(name)
        await row(`${name}/1`, 'paint the fence', 'waiting').waitFor()
        assert.equal(await page.getByRole('button', { name: 'Redrive' }).count(), 0)
        await press('Republish all messages')
        await press('Republish')
        await page.getByText('1 message was republished.').waitFor()
        await press(name)
        await press('Delete the queue')
        await press('Delete')
        await page.getByText(`${name} is deleted.`).waitFor()
      })

      it('redrives dead letters', async () => {
        const [name, dead] = [`orders-${width}-${colorScheme}`, `dead-${width}-${colorScheme}`]
        for (const [queue, options] of [
          [dead, {}],
          [name, { deadLetters: dead, attemptsMax: 1 }],
        ] as const) {
          const request = {
            method: 'PUT',
            headers: { 'content-type': 'application/json' },
            body: JSON.stringify(options),
          }
          assert.equal((await fetch(`${mesh.node(0).adminUrl}/api/v1/queues/${queue}`, request)).status, 201)
        }
        const consumer = await mesh.connect(1, 'consumer', {
          customHandleAcks: (_topic, _payload, _packet, done) => done(0x80),
        })
        await consumer.subscribeAsync(`$queue/${name}`, { qos: 1 })
        await consumer.publishAsync(`$queue/${name}/1`, 'poison', { qos: 1 })
        await goTo('Queues')
        await press(dead)
        await row('poison', `from ${name}`).waitFor()
        await consumer.endAsync()
        await press('Redrive dead letters')
        await press('Redrive')
        await page.getByText('1 redriven, 0 remaining.').waitFor()
      })

      it('shows why a connector fails, and tests its connection', async () => {
        const url = `${mesh.node(0).adminUrl}/api/v1/connectors/lake`
        // The secret is missing, so the connector never connects.
        const definition = { type: 'http', url, filters: ['lake/#'], secretFile: 'key' }
        const headers = { 'content-type': 'application/json' }
        assert.ok((await fetch(url, { method: 'PUT', headers, body: JSON.stringify({ definition }) })).ok)
        await (await mesh.connect(1, 'sensor')).publishAsync('lake/1', 'x', { qos: 1 })
        await goTo('Cluster')
        const warnings = page.getByRole('region', { name: 'Warnings' })
        await warnings.getByText(/lake: failing, backlog 1 message.*cannot read the secret key/).waitFor()
        await screenshot('failing connector on the first page')
        await goTo('Queues')
        await row('lake', 'connector backlog').getByRole('button').click()
        await page.getByText('This queue is the backlog of the').waitFor()
        assert.equal(await page.getByRole('button', { name: /Delete the queue|Republish/ }).count(), 0)
        await screenshot('backlog of a connector')
        await goTo('connector lake')
        const failing = row('lake', 'failing', 'cannot read the secret key')
        await failing.locator('time').waitFor()
        assert.equal(await failing.locator('td:has(time) bdi').count(), 0)
        await press('Test the connection')
        await page.getByText(/^Failed from .*cannot read the secret key/).waitFor()
        await screenshot('error of a connector')
        assert.ok((await fetch(url, { method: 'DELETE' })).ok)
      })

      it('lists the rules, and tests a message against them', async () => {
        const url = `${mesh.node(0).adminUrl}/api/v1/rules`
        const body = JSON.stringify({
          rules: [{ name: 'move', filters: ['old/#'], rewrite: 'new/${json.id}' }],
        })
        assert.ok(
          (await fetch(url, { method: 'PUT', headers: { 'content-type': 'application/json' }, body })).ok,
        )
        await assert.rejects(mesh.node(0).publish({ topic: 'old/1', payload: '{}' }))
        await goTo('Rules')
        await row('move', 'No such key: id').waitFor()
        await page.getByLabel('Topic', { exact: true }).fill('old/1')
        await page.getByLabel('Payload').fill('{"id":"oven"}')
        await press('Test without publishing')
        await row('new/oven').waitFor()
        await screenshot('dry run of the rules')
        await goTo('Routing')
        await page.getByLabel('Topic', { exact: true }).fill('old/1')
        await press('Explain')
        await row('move', 'rewrite', 'always').waitFor()
        assert.ok((await fetch(`${url}/move`, { method: 'DELETE' })).ok)
      })

      it('tells apart client ids that differ only in spaces', async () => {
        for (const clientId of ['s p', 's  p', ' s p', 's p ', 's\u00a0p']) await mesh.connect(0, clientId)
        await goTo('Clients')
        const links = page.getByRole('row').getByRole('link', { name: /s( +|.u.a0.)p/ })
        await links.nth(4).waitFor()
        assert.deepEqual((await links.allInnerTexts()).sort(), [
          '" s p"',
          '"s  p"',
          '"s p "',
          's p',
          's\\u{a0}p',
        ])
      })

      it('finds a client by user and by topic, unsubscribes it and deletes its session', async () => {
        const will = {
          topic: 'meters/lost',
          payload: Buffer.from('<b>bye</b>'),
          properties: { contentType: 'text/html' },
        }
        const meter = await mesh.connect(1, 'meter', { username: 'bea', will })
        await meter.subscribeAsync('meters/+')
        await mesh.connect(0, 'bystander')
        await goTo('Routing')
        await page.getByLabel('Topic', { exact: true }).fill('meters/7')
        await press('Explain')
        await row('meter', 'node-1', 'meters/+', 'connected').waitFor()
        await screenshot('subscribers')
        await goTo('Clients')
        await row('bystander').waitFor()
        await page.getByRole('searchbox', { name: 'User' }).fill('bea')
        await press('Search')
        await row('bystander').waitFor({ state: 'detached' })
        await row('meter', 'bea').waitFor()
        await screenshot('clients of a user')
        await goTo('meter')
        await page.getByText('text/html').waitFor()
        await screenshot('connection and will')
        await press('Unsubscribe')
        await press('Remove')
        await row('meters/+').waitFor({ state: 'detached' })
        await press('Delete the session')
        await press('Delete')
        await row('disconnected', 'an operator').waitFor()
      })

      it('counts and deletes a retained subtree', async () => {
        for (const topic of ['old/1', 'old/2'])
          await mesh.node(0).publish({ topic, payload: 'x', qos: 1, retain: true })
        await goTo('Messages')
        await page.getByRole('searchbox').fill('old/#')
        await press('Search')
        await press('Delete all matching')
        const dialog = page.getByRole('dialog', { name: 'Delete 2 retained messages' })
        await dialog.waitFor()
        await screenshot('retained subtree')
        await dialog.getByRole('button', { name: 'Delete' }).click()
        await page.getByText('No retained message matches.').waitFor()
      })

      it('changes the log level of all nodes, and reloads them', async () => {
        await goTo('Operations')
        await page.getByText('logs at').nth(2).waitFor()
        await page.getByLabel('Log level').selectOption('warn')
        await press('Set log level')
        await press('Set')
        await page.getByText('logs at warn until').nth(2).waitFor()
        await press('Reload')
        await page.getByRole('dialog').getByRole('button', { name: 'Reload' }).click()
        await page.getByText('Reloaded; 0 clients').nth(2).waitFor()
      })

      it('switches the subscription mode', async () => {
        await goTo('Operations')
        for (const mode of ['etcd', 'gossip']) {
          await press(`Switch to ${mode}`)
          await press('Switch')
          await page.getByText(`Switched to ${mode}`).waitFor()
        }
        await goTo('Cluster')
        await row('mode-switched', 'etcd → gossip').waitFor()
        await page.getByRole('definition').getByText('gossip', { exact: true }).waitFor()
      })

      it('drains a node', async () => {
        await mesh.connect(2, 'goes')
        await goTo('Operations')
        await page.getByLabel(/^Node/).selectOption('node-2')
        await press('Drain')
        await page.getByRole('dialog').getByRole('button', { name: 'Drain' }).click()
        await page.getByText('node-2 is drained and can be stopped.').waitFor()
        await press('Cancel drain')
        await page.getByText(/^node-\d accepts clients/).waitFor()
      })
    })
  }
})
