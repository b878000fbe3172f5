import assert from 'node:assert/strict'
import { followLink } from './browser.ts'
import { DashboardDriver, hasFocus } from './dashboard-driver.ts'

describe("the dashboard's address", function () {
  this.timeout(300_000)
  const ui = new DashboardDriver(['node-0', 'node-1'])
  const valueOf = (label: string | RegExp) => ui.page.getByLabel(label).inputValue()

  /** Runs `check` now, after a reload, and after a visit to another page and Back. */
  async function survives(check: () => Promise<unknown>): Promise<void> {
    await check()
    await ui.page.reload()
    await check()
    await followLink(ui.page, ui.page.url().includes('#/rules') ? 'Cluster' : 'Rules')
    await ui.page.goBack()
    await check()
  }

  it('holds the search, filters and page of the clients, which match any part of an id in any case', async () => {
    await ui.mesh.connect(1, 'other')
    await Promise.all(Array.from({ length: 52 }, (_, i) => ui.mesh.connect(1, `site:Pump&${100 + i}`)))
    await ui.open('clients')
    await ui.page.getByLabel('Client id, or part').fill('pUMP&')
    await ui.press('Search')
    await ui.page.getByLabel(/^Node/).selectOption('node-1')
    await ui.page.getByLabel('State').selectOption('Connected')
    await ui.shows('1–50 of 52 sessions')
    await ui.press('Next page')
    await ui.page.getByText('Refused connections').click()
    await survives(async () => {
      await ui.shows('51–52 of 52 sessions')
      await ui.row('site:Pump&151').waitFor()
      await ui.shows('No recent refusals.')
      const values = await Promise.all(['Client id, or part', /^Node/, 'State'].map(valueOf))
      assert.deepEqual(values, ['pUMP&', 'node-1', 'connected'])
    })
    await ui.screenshot('clients-page-2')
    await ui.page.goBack()
    await ui.shows('1–50 of 52 sessions')
  })

  it('holds the search, page and open item of the retained messages', async () => {
    for (let i = 100; i < 152; i++) await ui.retain(`meters/${i}`, `reading ${i}`)
    await ui.retain('other', 'x')
    await ui.open('messages')
    await ui.page.getByRole('searchbox').fill('meters/+')
    await ui.press('Search')
    await ui.button('Delete all matching').waitFor()
    await ui.press('Next page')
    await ui.shows('51–52')
    const item = ui.page.getByRole('button', { name: /^meters/ }).last()
    const topic = await item.innerText()
    await item.click()
    await survives(async () => {
      await ui.shows('51–52')
      await ui.shows(topic.replace('meters/', 'reading '))
      assert.equal(await ui.page.getByRole('searchbox').inputValue(), 'meters/+')
    })
    await ui.screenshot('retained-page-2')
  })

  it('holds the filter and the selected topic of the tree', async () => {
    await ui.retain('a/b/c/d/e/f', 'deep')
    await ui.open('topics')
    await ui.page.getByLabel('Topic filter').fill('a/#')
    await ui.press('Apply')
    for (const topic of ['a/b/c/d', 'a/b/c/d/e', 'a/b/c/d/e/f']) await ui.press(topic)
    await survives(async () => {
      await ui.page.getByLabel('Payload', { exact: true }).getByText('deep').waitFor()
      assert.equal(await ui.button('a/b/c/d/e/f').getAttribute('aria-current'), 'true')
      assert.equal(await valueOf('Topic filter'), 'a/#')
    })
  })

  it('holds the time range, and the explained topic with its node', async () => {
    await ui.open('')
    await ui.page.getByLabel('Time range').selectOption('1 hour')
    await survives(async () => assert.equal(await valueOf('Time range'), '1h'))
    await followLink(ui.page, 'Routing')
    await ui.page.getByLabel('Published on node').selectOption('node-1')
    await ui.page.getByLabel('Topic', { exact: true }).fill('nobody/listens')
    await ui.press('Explain')
    await survives(async () => {
      await ui.shows('No subscribers.')
      assert.equal(await valueOf('Published on node'), 'node-1')
    })
  })

  it('holds the open queue, rule and connector, and the search for users', async () => {
    await ui.api('PUT', 'queues/jobs', {})
    await ui.api('PUT', 'rules', { rules: [{ name: 'quiet', filters: ['noise'], drop: true }] })
    await ui.api('PUT', 'connectors/later', { definition: { type: 'delay' } })
    await ui.api('POST', 'users', { users: [{ name: 'ann' }, { name: 'bea' }] })
    for (const [page, name] of [
      ['Queues', 'jobs'],
      ['Rules', 'quiet'],
      ['Connectors', 'later'],
    ] as const) {
      await (page === 'Queues' ? ui.open('queues') : followLink(ui.page, page))
      await ui.press(name)
      await survives(() => ui.page.getByRole('heading', { name }).waitFor())
    }
    await followLink(ui.page, 'Users')
    await ui.page.getByLabel('Find users').fill('b')
    await survives(async () => {
      await ui.row('bea').waitFor()
      await ui.row('ann').waitFor({ state: 'detached' })
    })
  })

  it('explains an invalid parameter of a shared link', async () => {
    await ui.open('clients?address=nowhere&sort=age')
    await ui.page
      .locator('main .bad')
      .getByText(/address/)
      .waitFor()
    await ui.page.getByLabel('IP address').fill('')
    await ui.press('Search')
    await ui.shows('No sessions found.')
  })

  it('is not changed by the link that skips to the content', async () => {
    await ui.open('queues')
    const address = ui.page.url()
    await ui.page.getByRole('link', { name: 'Skip to the content' }).press('Enter')
    assert.equal(ui.page.url(), address)
    assert.ok(await hasFocus(ui.page.locator('main')))
  })

  it('holds the node that is being drained, which stays selected when it stops', async () => {
    await ui.open('operations')
    await ui.page.getByLabel(/^Node/).selectOption('node-1')
    await ui.shows('node-1 accepts clients')
    await ui.press('Drain')
    await ui.confirm('Drain')
    await survives(() => ui.shows('node-1 is drained and can be stopped.'))
    await ui.mesh.node(1).stop()
    await ui.shows('node-1 is not a running member')
    assert.equal(await valueOf(/^Node/), 'node-1')
    assert.equal(await ui.page.getByRole('button', { name: /drain/i }).count(), 0)
    await ui.screenshot('stopped-node')
  })
})
