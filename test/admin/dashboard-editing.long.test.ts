import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { chromium, type Browser, type Page } from 'playwright-core'
import type { ConnectorView } from '../../src/schemas/admin/connectors.ts'
import type { RulesView } from '../../src/schemas/admin/rules.ts'
import { until } from '../support/polling.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { followLink } from './browser.ts'

const OPERATOR = 'the-token-of-the-operator'
const VIEWER = 'the-token-of-the-viewer'
const MARKUP = '</textarea><img src=x>'
const HOT = {
  name: 'hot',
  filters: ['ovens/#'],
  where: 'json.celsius > 80',
  onError: 'skip',
  republish: { topic: 'alerts/${tail(1)}', payload: { id: '${9007199254740993}', note: MARKUP }, qos: 1 },
}
const VALID = {
  name: 'valid',
  filters: ['meters/#'],
  schema: { title: MARKUP, required: ['serial'], properties: { serial: { maximum: 2 ** 63 } } },
}

describe('editing in the dashboard', function () {
  this.timeout(120_000)
  let browser: Browser
  let mesh: RealMesh
  let page: Page
  let secretsDir: string
  let sinkUrl: string
  const pageErrors: Error[] = []
  /** The URL and credentials of each request to the sink, which quotes them in an error for the path /broken. */
  const received: string[] = []
  const sink = createServer(({ url = '', headers }, response) => {
    received.push([url, headers['x-key'], headers.authorization].join(' '))
    response.writeHead(url.startsWith('/broken') ? 500 : 200).end(received.at(-1))
  })

  before(async () => {
    browser = await chromium.launch({ executablePath: String(execFileSync('which', ['chromium'])).trim() })
    await once(sink.listen(0, '127.0.0.1'), 'listening')
    sinkUrl = `http://127.0.0.1:${(sink.address() as AddressInfo).port}`
    secretsDir = await mkdtemp(join(tmpdir(), 'grapevine-secrets-'))
    await writeFile(join(secretsDir, 'token'), 'hunter-file')
    mesh = await RealMesh.start({
      nodeIds: ['node-0', 'node-1'],
      config: {
        ...strictBarrier,
        node: { secretsDir },
        admin: { port: 0, operators: [`ann=${OPERATOR}`], viewers: [`wall=${VIEWER}`] },
        auth: { directory: true, tenants: true },
        rules: [HOT, VALID],
      },
    })
    await until(async () => (await rules()).revision === 1)
  })

  beforeEach(async () => {
    page = await browser.newPage({ viewport: { width: 1280, height: 900 } })
    page.on('pageerror', error => pageErrors.push(error))
  })

  afterEach(async () => {
    await page.close()
    assert.deepEqual(pageErrors.splice(0), [])
  })

  after(async () => {
    await browser?.close()
    await mesh?.close()
    sink.close()
    await rm(secretsDir, { recursive: true })
  })

  /** By default acts as a second operator, on the node that the browser does not use. */
  const request = (method: string, path: string, body?: object, { token = OPERATOR, node = 1 } = {}) =>
    fetch(`${mesh.node(node).adminUrl}/api/v1/${path}`, {
      method,
      headers: { authorization: `Bearer ${token}`, ...(body && { 'content-type': 'application/json' }) },
      ...(body && { body: JSON.stringify(body) }),
    })
  async function api<View = Record<string, unknown>>(...args: Parameters<typeof request>): Promise<View> {
    const response = await request(...args)
    assert.ok(response.ok, await response.clone().text())
    return (await response.json()) as View
  }
  /** Reads from the browser's node, whose cache has the browser's changes. */
  const read = <View = Record<string, unknown>>(path: string) =>
    api<View>('GET', path, undefined, { node: 0 })
  const rules = () => read<RulesView>('rules')
  const definitions = async () => (await rules()).rules.map(({ definition }) => definition)

  const editor = () => page.locator('dialog.editor')
  const field = (label: string) => editor().getByLabel(label)
  const button = (name: string) => page.getByRole('button', { name, exact: true }).last()
  const press = (name: string) => button(name).click()
  const row = (text: string) => page.getByRole('row').filter({ hasText: text }).first()
  const shows = (text: string) => page.getByText(text).first().waitFor()

  async function signIn(token: string): Promise<void> {
    await page.getByRole('textbox', { name: 'Token' }).fill(token)
    await press('Continue')
  }
  async function open(path: string, token = OPERATOR): Promise<void> {
    await page.goto(`${mesh.node(0).adminUrl}/#/${path}`)
    await signIn(token)
  }
  async function replace(text: string, replacement: string): Promise<void> {
    const draft = await field('Definition').inputValue()
    assert.ok(draft.includes(text), draft)
    await field('Definition').fill(draft.replace(text, replacement))
  }
  async function save(name = 'Save'): Promise<void> {
    await press(name)
    await editor().waitFor({ state: 'detached' })
  }
  async function isRefused(message: string, name = 'Save'): Promise<void> {
    await press(name)
    await editor().getByText(message).waitFor()
  }
  /** Checks that nothing scrolls sideways and no markup was parsed. Saves screenshots if `SCREENSHOTS` names a directory. */
  async function checkLayout(name: string): Promise<void> {
    const shots = process.env['SCREENSHOTS']
    for (const [width, colorScheme] of [
      [390, 'dark'],
      [1280, 'light'],
    ] as const) {
      await page.setViewportSize({ width, height: 900 })
      await page.emulateMedia({ colorScheme })
      if (shots !== undefined) await page.screenshot({ path: join(shots, `edit-${name}-${width}.png`) })
      assert.ok(
        await page
          .locator('html, dialog')
          .evaluateAll(all => all.every(one => one.scrollWidth <= one.clientWidth)),
      )
    }
    assert.equal(await page.locator('img').count(), 0)
  }

  it('reads, tests and edits a configured rule, which then changes a real message @ci', async () => {
    await api('PUT', 'users/oven', { password: 'x', superuser: true }, { node: 0 })
    const oven = await mesh.connect(0, 'oven', { username: 'oven', password: 'x' })
    await oven.subscribeAsync('alerts/#', { qos: 1 })
    const alert = new Promise(resolve =>
      oven.once('message', (topic, payload) => resolve(`${topic} ${String(payload)}`)),
    )
    await oven.publishAsync('ovens/before', '{"celsius":60}', { qos: 1 })
    await oven.publishAsync('ovens/faulty', '{}', { qos: 1 })
    await open('rules')
    assert.match(
      await row('hot').innerText(),
      /json.celsius > 80[^]*alerts\/\$\{tail\(1\)\}[^]*No such key.*\n+\d/,
    )
    await press('valid')
    await shows(MARKUP)
    await checkLayout('rules')

    await press('hot')
    await shows('Rule hot')
    await press('Edit')
    await replace('> 80', '> 50')
    await page.keyboard.press('Escape')
    await page.waitForResponse(/v1\/rules$/)
    const before = await rules()
    await field('Topic').fill('ovens/draft')
    await field('Payload').fill('{"celsius":60}')
    await press('Test without publishing')
    await row('alerts/draft').waitFor()
    assert.deepEqual((await rules()).rules, before.rules)
    await checkLayout('rule-draft')

    await save()
    assert.deepEqual(await definitions(), [{ ...HOT, where: 'json.celsius > 50' }, VALID])
    await oven.publishAsync('ovens/after', '{"celsius":60}', { qos: 1 })
    assert.equal(await alert, `alerts/after {"id":9007199254740993,"note":"${MARKUP}"}`)
  })

  it('refuses invalid rules and rounded numbers, creates a rule at a position, and deletes it', async () => {
    const before = await definitions()
    await open('rules')
    await press('Add a rule')
    await field('Name').fill('first')
    for (const [text, message] of [
      ['{', 'not valid JSON'],
      ['[]', 'must be a JSON object'],
      ['{"name":"hot"}', 'has another name'],
      ['{"filters":["a"],"where":"nothing","drop":true}', 'where: '],
      ['{"filters":["a"],"schema":{"const":9007199254740993}}', 'would be rounded to 9007199254740992'],
    ] as const) {
      await field('Definition').fill(text)
      await isRefused(message)
    }
    await field('Example').selectOption('drop')
    await field('Name').fill('hot')
    await isRefused('a rule of this name already exists')
    await field('Name').fill('first')
    assert.equal(await button('Overwrite with my draft').count(), 0)
    await field('Position').fill('1')
    await save()
    assert.deepEqual((await definitions()).slice(1), before)
    await press('Delete')
    await press('Delete')
    await row('first').waitFor({ state: 'detached' })
    assert.deepEqual(await definitions(), before)
  })

  it("keeps both operators' changes to different rules, and the loser's draft of the same rule", async () => {
    /** Stores the rules after the browser has read the list, and before its write arrives. */
    const raceWith = async (list: object[]) => {
      let raced: Promise<unknown> | undefined
      await page.route(/v1\/rules$/, async route => {
        if (route.request().method() === 'PUT') await (raced ??= api('PUT', 'rules', { rules: list }))
        await route.continue()
      })
    }
    await api('PUT', 'rules', { rules: [HOT, VALID] }, { node: 0 })
    await open('rules?id=valid')
    await press('Edit')
    await replace('meters/#', 'mine/#')
    const theirs = { ...VALID, filters: ['theirs/#'] }
    await raceWith([HOT, theirs])
    await isRefused('this rule was changed while you were editing')
    await editor().getByText('theirs/#').waitFor()
    await checkLayout('conflict')
    assert.deepEqual(await definitions(), [HOT, theirs])
    await raceWith([HOT])
    await isRefused('this rule was deleted', 'Overwrite with my draft')
    await raceWith([{ ...HOT, where: 'retain' }])
    await save('Create it again')
    assert.deepEqual(await definitions(), [
      { ...HOT, where: 'retain' },
      { ...VALID, filters: ['mine/#'] },
    ])
  })

  it('edits a connector without receiving its secrets, and does not silently send them elsewhere @ci', async () => {
    const secrets = { headers: { 'X-Key': 'hunter-header' }, authorizationFile: 'token' }
    const definition = {
      type: 'http',
      filters: ['lake/#'],
      url: `${sinkUrl}/broken?db=iot&p=hunter-query`,
      ...secrets,
    }
    const { connector } = await api<{ connector: ConnectorView }>('PUT', 'connectors/lake', { definition })
    const responses: Promise<string>[] = []
    page.on('response', response => responses.push(response.text().catch(() => '')))
    await open('')
    await followLink(page, 'connector lake')
    await row('lake').locator('.bad', { hasText: 'failing' }).waitFor()
    await press('Test the connection')
    await shows('Failed from node-0')
    await checkLayout('connectors')
    await press('Edit')
    await replace('lake/#', 'pond/#')
    await checkLayout('connector')
    await save()
    assert.deepEqual((await read('connectors/lake'))['definition'], {
      ...connector.definition,
      filters: ['pond/#'],
    })

    await press('Edit')
    await replace('/broken', '/moved')
    await press('Save')
    await shows('Use the secret files (token)')
    await checkLayout('destination')
    await isRefused('Not saved.', 'Cancel')
    await press('Save')
    await isRefused('the hidden value of the URL parameter p is not kept', 'Use the secrets')
    assert.doesNotMatch(received.join(), /moved/)
    await replace('&p=[redacted]', '')
    await replace('[redacted]', 'hunter-new')
    await press('Save')
    await save('Use the secrets')
    await until(() => received.includes('/moved?db=iot hunter-new hunter-file'))
    assert.doesNotMatch((await Promise.all(responses)).join(), /hunter/)
  })

  it("accepts units in a connector's sizes and durations, as a configuration file does @ci", async () => {
    const definition = { type: 'http', url: sinkUrl, filters: ['sized/#'], maxBytes: '50G', maxAgeMs: '2h' }
    await open('connectors')
    await press('Add a connector')
    await field('Name').fill('sized')
    await field('Definition').fill(JSON.stringify(definition))
    await isRefused('definition.maxBytes: expected a number of bytes or a size such as')
    await replace('50G', '50GB')
    await save()
    const stored = await read<ConnectorView>('connectors/sized')
    assert.partialDeepStrictEqual(stored.definition, { maxBytes: 50e9, maxAgeMs: 7_200_000 })
  })

  it('notices that a connector was created, changed, deleted or recreated during an edit', async () => {
    const bridge = (filter: string) => ({
      type: 'mqtt',
      urls: [`mqtt://${mesh.node(1).mqttAddress}`],
      topics: [{ filter }],
    })
    const put = (filter: string) => api('PUT', 'connectors/edge', { definition: bridge(filter) }, { node: 0 })
    await open('connectors')
    await press('Add a connector')
    await field('Name').fill('edge')
    await field('Definition').fill(JSON.stringify(bridge('mine')))
    await put('created')
    await isRefused('"created"')
    // The new connector has the same revision as the deleted one.
    await api('DELETE', 'connectors/edge')
    await put('recreated')
    await isRefused('"recreated"', 'Overwrite with my draft')
    await put('changed')
    await isRefused('"changed"', 'Overwrite with my draft')
    await api('DELETE', 'connectors/edge', undefined, { node: 0 })
    await isRefused('this connector was deleted', 'Overwrite with my draft')
    await save('Create it again')
    await press('Edit')
    await replace('"mine"', '"edited"')
    await save()
    assert.deepEqual((await read<ConnectorView>('connectors/edge')).definition['filters'], ['edited'])
  })

  it('accepts one of two simultaneous writes to a connector through different nodes @ci', async () => {
    const race = async (filter: string, condition: object) => {
      const definition = (node: number) => ({ type: 'http', url: sinkUrl, filters: [`${filter}/${node}`] })
      const responses = await Promise.all(
        [0, 1].map(node =>
          request('PUT', 'connectors/raced', { definition: definition(node), ...condition }, { node }),
        ),
      )
      assert.deepEqual(responses.map(({ status }) => status).sort(), [200, 409])
      return ((await responses.find(({ ok }) => ok)?.json()) as { connector: ConnectorView }).connector
    }
    const { id, revision } = await race('created', { id: null })
    await race('edited', { id, revision })
  })

  it('creates and edits a tenant, and keeps its tokens', async () => {
    await open('users')
    await press('Add a tenant')
    await field('Name').fill('acme')
    await field('Maximum users').fill('7')
    await save()
    await row('acme').getByRole('button', { name: 'Edit' }).click()
    await field('Maximum sessions').fill('500')
    const { token } = await api<{ token: string }>('PUT', 'tenants/acme/tokens/ci', {})
    await isRefused('this tenant was changed')
    await checkLayout('tenant')
    await save('Overwrite with my draft')
    assert.partialDeepStrictEqual(await read('tenants/acme'), { sessionsMax: 500, usersMax: 7 })
    await api('GET', 'whoami', undefined, { token, node: 0 })
  })

  it('pages through users, and does not delete one that has just been changed', async () => {
    const users = Array.from({ length: 101 }, (_, index) => ({ name: `meter-${100 + index}` }))
    await api('POST', 'users', { users })
    await open('users')
    await page.getByLabel('Find users').fill('meter')
    for (const [range, name] of [
      ['1–50', 'Next'],
      ['51–100', 'Previous'],
      ['1–50', 'Next'],
      ['51–100', 'Next'],
    ]) {
      await shows(`${range} of 101 users`)
      await press(`${name} page`)
    }
    const remove = () => row('meter-200').getByRole('button', { name: 'Delete' }).click()
    await remove()
    await api('PATCH', 'users/meter-200', { disabled: true })
    await press('Delete')
    await shows('has changed since revision')
    await row('disabled').waitFor()
    await remove()
    await press('Delete')
    await shows('51–100 of 100 users')
    await checkLayout('users')
  })

  it('asks a tenant for another token, and lets a viewer read and test rules but not edit them', async () => {
    await api('PUT', 'tenants/beta', {})
    const { token } = await api<{ token: string }>('PUT', 'tenants/beta/tokens/ci', {}, { node: 0 })
    await open('rules?id=valid', token)
    await shows('A tenant token works only with commands')
    await signIn(VIEWER)
    await shows('Signed in as wall')
    await shows(MARKUP)
    for (const name of ['Add a rule', 'Edit', 'Delete']) assert.ok(await button(name).isDisabled())
    await page.getByLabel('Topic', { exact: true }).fill('a')
    await press('Test without publishing')
    await shows('would be published')
    assert.equal(
      (await request('POST', 'rules/test', { topic: 'a', rules: [] }, { token: VIEWER })).status,
      403,
    )
  })
})
