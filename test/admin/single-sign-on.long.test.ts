import assert from 'node:assert/strict'
import type { Server } from 'node:http'
import { chromium, type Browser, type Page } from 'playwright-core'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { login, PASSWORD } from '../directory/support.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import type { BrokerProcess } from '../support/broker-process.ts'
import { eventually } from '../support/polling.ts'
import { workerCluster } from '../support/worker-cluster.ts'
import { SECTIONS } from '../tenants/support.ts'
import { chromiumOnPath, followLink } from './browser.ts'
import { hasOidcPrograms, startProvider, startProxy } from './oidc-proxy.ts'

describe('single sign-on through oauth2-proxy, on three nodes with workers', function () {
  this.timeout(300_000)
  const cluster = workerCluster()
  let nodes: readonly [BrokerProcess, BrokerProcess, BrokerProcess]
  let browser: Browser | undefined
  let provider: Server | undefined
  let stopProxy: (() => void) | undefined
  let proxyUrl: string

  before(async function () {
    const executablePath = chromiumOnPath()
    if (executablePath === undefined || !hasOidcPrograms) this.skip()
    browser = await chromium.launch({ executablePath })
    const [providerPort = 0, proxyPort = 0] = await freePorts(2)
    const issuer = `http://127.0.0.1:${providerPort}`
    proxyUrl = `http://127.0.0.1:${proxyPort}`
    provider = await startProvider(issuer, proxyUrl, { ann: ['ops'], bob: ['support'], cat: ['sales'] })
    const jwt = {
      jwks: `${issuer}/jwks`,
      claims: [`iss=${issuer}`, 'aud=grapevine'],
      operatorClaims: ['groups=ops'],
      viewerClaims: ['groups=support'],
    }
    nodes = await cluster.start({ ...SECTIONS, admin: { port: 0, token: 'the-static-admin-token', jwt } })
    stopProxy = await startProxy(issuer, proxyUrl, nodes[0].adminUrl)
  })

  after(async () => {
    await browser?.close()
    stopProxy?.()
    provider?.close()
  })

  async function signIn(person: string): Promise<Page> {
    const page = await browser!.newPage()
    // The provider's login page refers to a web font.
    await page.route(
      ({ hostname }) => hostname !== '127.0.0.1',
      route => route.abort(),
    )
    await page.goto(proxyUrl)
    await page.getByRole('button', { name: 'Sign in with OpenID Connect' }).click()
    await page.locator('[name=login]').fill(person)
    await page.locator('[name=password]').fill('any')
    await page.getByRole('button', { name: 'Sign-in' }).click()
    await page.getByRole('button', { name: 'Continue' }).click()
    return page
  }

  /** Sends a request from the page, as the dashboard does. Returns its status. */
  function send(page: Page, method: string, path: string, body = {}): Promise<number> {
    const init = { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
    return page.evaluate(async request => (await fetch(request.path, request.init)).status, { path, init })
  }

  function assertAudits(node: BrokerProcess, fields: object): Promise<void> {
    return eventually(() => {
      const lines = node.stderr.split('\n').filter(line => line.includes('"admin.audit"'))
      const entries = lines.map(line => JSON.parse(line) as unknown)
      assert.partialDeepStrictEqual(entries, [fields])
    })
  }

  it('lets an operator make changes, which every node audits by name', async () => {
    const [a, b, c] = nodes
    const ann = { who: 'ann@example.com', subject: 'ann', outcome: 'done' }
    const page = await signIn('ann')
    await page.getByText('Signed in as ann@example.com, an operator.').waitFor()
    assert.equal(await send(page, 'PUT', 'api/v1/tenants/acme'), 200)
    await assertAudits(a, { ...ann, order: 'PUT /api/v1/tenants/:name' })
    assert.equal(await send(page, 'PUT', 'nodes/b/api/v1/users/acme:u', { password: PASSWORD }), 200)
    await assertAudits(b, { ...ann, order: 'PUT /api/v1/users/:name', through: 'a' })

    await eventually(() => login(c, 'acme:u', { clientId: 'device' }))
    await page.goto(`${proxyUrl}/#/clients?id=${encodeURIComponent('$tenant/acme/device')}`)
    await page.getByRole('button', { name: 'Delete the session' }).click()
    await page.getByRole('button', { name: 'Delete', exact: true }).click()
    await assertAudits(c, { ...ann, order: 'DELETE /api/v1/session', through: 'a' })
    await page.close()
  })

  it('lets a viewer read, but change nothing on any node', async () => {
    const page = await signIn('bob')
    await page.getByText('Signed in as bob@example.com, a viewer').waitFor()
    await followLink(page, 'Operations')
    await page.getByText(/^\S+ accepts clients/).waitFor()
    assert.equal(await page.locator('fieldset:disabled').first().isVisible(), true)
    assert.equal(await send(page, 'POST', 'nodes/c/api/v1/drain'), 403)
    await assertAudits(nodes[2], { who: 'bob@example.com', through: 'a', outcome: 'FORBIDDEN' })
    await page.close()
  })

  it('tells a person without a role what is missing', async () => {
    const page = await signIn('cat')
    await page.getByText('cat@example.com has no role').waitFor()
    await page.close()
  })

  it("refuses the form of another origin, although the browser sends the operator's cookie", async () => {
    const body = `<form method="post" action="${proxyUrl}/api/v1/reload"><button>Send</button></form>`
    const site = await AnsweringServer.start(() => ({ type: 'text/html', body }))
    const page = await signIn('ann')
    try {
      await page.getByText('Signed in as').waitFor()
      await page.goto(site.url)
      await page.getByRole('button').click()
      await page.getByText('cross-origin requests may not change anything').waitFor()
    } finally {
      await page.close()
      await site.stop()
    }
  })

  it('returns to the sign-in page when the session ends', async () => {
    const page = await signIn('bob')
    await page.getByText('Signed in as').waitFor()
    await page.context().clearCookies()
    await page.getByRole('button', { name: 'Sign in with OpenID Connect' }).waitFor()
    await page.close()
  })
})
