import assert from 'node:assert/strict'
import type { ModeStatusView } from '../../src/schemas/admin/mode.ts'
import type { QueuesView } from '../../src/schemas/admin/queues.ts'
import { followLink } from './browser.ts'
import { assertInView, DashboardDriver, hasFocus } from './dashboard-driver.ts'

describe('actions in the dashboard', function () {
  this.timeout(300_000)
  const ui = new DashboardDriver(['node-0'])
  const queues = async () => (await ui.api<QueuesView>('GET', 'queues')).queues
  const alert = (text: string | RegExp) => ui.page.getByRole('alert').getByText(text)

  /** Holds back the browser's changes until the returned function is called. */
  async function holdChanges(): Promise<() => void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    await ui.page.route(/api\/v1/, async route => {
      if (route.request().method() !== 'GET') await promise
      await route.continue()
    })
    return resolve
  }

  /** Starts a reload, and declines the browser's question whether to leave. */
  async function declineReload(): Promise<void> {
    const asked = ui.page.waitForEvent('dialog')
    await ui.page.evaluate(() => void setTimeout(() => location.reload()))
    assert.equal((await asked).type(), 'beforeunload')
    await (await asked).dismiss()
  }

  it('switches to the mode that the confirmation names, although somebody else has switched @ci', async () => {
    await ui.open('operations')
    await ui.press('Switch to etcd')
    await ui.api('POST', 'mode', { mode: 'etcd' })
    await ui.shows('Switched to etcd')
    const request = ui.page.waitForResponse(response => response.request().method() === 'POST')
    await ui.confirm('Switch')
    await request
    assert.partialDeepStrictEqual(await ui.api<ModeStatusView>('GET', 'mode'), { mode: 'etcd', switch: null })
  })

  it('publishes once for a double click, a held Enter key, and a click during the request @ci', async () => {
    const subscriber = await ui.mesh.connect(0, 'subscriber')
    await subscriber.subscribeAsync('once/#')
    const received: string[] = []
    const { promise: ended, resolve: end } = Promise.withResolvers<void>()
    subscriber.on('message', topic => (topic === 'once/end' ? end() : received.push(topic)))
    const topic = ui.page.getByLabel('Topic', { exact: true })
    await ui.open('messages')

    await topic.fill('once/click')
    await ui.press('Publish')
    await ui.shows('Published to once/click')
    // The second click of a double click, after a quick response to the first.
    await ui.page.mouse.down({ clickCount: 2 })
    await ui.page.mouse.up({ clickCount: 2 })

    await topic.fill('once/key')
    await ui.page.keyboard.down('Enter')
    await ui.shows('Published to once/key')
    await ui.page.keyboard.down('Enter')
    await ui.page.keyboard.up('Enter')

    await topic.fill('once/slow')
    const release = await holdChanges()
    await ui.press('Publish')
    await ui.press('Publish')
    release()
    await ui.shows('Published to once/slow')
    assert.ok(await hasFocus(ui.button('Publish')))
    await ui.nextRefresh()
    await ui.api('POST', 'publish', { topic: 'once/end' })
    await ended
    assert.deepEqual(received, ['once/click', 'once/key', 'once/slow'])
  })

  it('does not report a dropped message as published', async () => {
    await ui.api('PUT', 'rules', { rules: [{ name: 'quiet', filters: ['noise'], drop: true }] })
    await ui.open('messages')
    for (const [topic, outcome] of [
      ['noise', /^Not published to noise: .*quiet/],
      ['$queue/absent/1', /the durable queue is full, or not declared/],
    ] as const) {
      await ui.page.getByLabel('Topic', { exact: true }).fill(topic)
      await ui.press('Publish')
      await assertInView(ui.page.getByText(outcome))
      assert.equal(await ui.page.getByText(/^Published/).count(), 0)
    }
  })

  it('traces a message that a rule drops, and keeps the focus as further ones arrive', async () => {
    await ui.api('PUT', 'rules', { rules: [{ name: 'quiet', filters: ['noise/#'], drop: true }] })
    const sensor = await ui.mesh.connect(0, 'sensor')
    const way = (topic: string) => ui.page.getByRole('list', { name: `A message on ${topic}` })
    // The trace must outlast the test on a slow machine.
    await ui.page.route(/v1\/traces$/, route =>
      route.continue({ postData: { ...(route.request().postDataJSON() as object), seconds: 120 } }),
    )
    await ui.open('routing')
    await ui.press('Trace')
    await ui.shows('Tracing for')
    await sensor.publishAsync('noise/1', 'x', { qos: 1 })
    await way('noise/1').getByText(/quiet/).waitFor()
    await way('noise/1').getByRole('link').focus()
    await sensor.publishAsync('noise/2', 'x', { qos: 1 })
    await way('noise/2').waitFor()
    assert.ok(await hasFocus(way('noise/1').getByRole('link')))
    await ui.screenshot('dropped-trace')
  })

  it('creates a queue with the filters and the dead-letter queue that were meant', async () => {
    const filters = ui.page.getByLabel('Topic filters')
    await ui.open('queues')
    await ui.page.getByLabel('Name').fill('temps')
    await filters.fill('x/temp, y/temp')
    await ui.press('Create')
    await ui.page.getByRole('dialog').getByText('x/temp, y/temp').waitFor()
    await ui.confirm('Cancel')
    await filters.fill('x/temp\nliving room/temp\n')
    await ui.page.getByLabel('Dead-letter queue').fill('nowhere')
    await ui.press('Create')
    await alert('There is no queue nowhere.').waitFor()
    assert.deepEqual(await queues(), [])
    await ui.page.getByLabel('Dead-letter queue').fill('')
    await ui.press('Create')
    await ui.page.getByRole('heading', { name: 'temps' }).waitFor()
    assert.deepEqual((await queues())[0]?.filters, ['x/temp', 'living room/temp'])
  })

  it('shows an error at its button, far down a page, and leaves it behind on Back', async () => {
    await Promise.all(Array.from({ length: 20 }, (_, i) => ui.api('PUT', `queues/filler-${i}`, {})))
    await ui.open('queues')
    await ui.row('filler-19').waitFor()
    await ui.page.getByLabel('Name').fill('faulty')
    await ui.page.getByLabel('Topic filters').fill('a/#/b')
    const error = alert('"a/#/b": the topic filter misuses a wildcard')
    for (const width of [390, 1100]) {
      await ui.page.setViewportSize({ width, height: 600 })
      await Promise.all([ui.page.waitForResponse(/queues\/faulty$/), ui.press('Create')])
      await ui.nextRefresh()
      await assertInView(error)
      const [errorBox, buttonBox] = [await error.boundingBox(), await ui.button('Create').boundingBox()]
      assert.ok(Math.abs(errorBox!.y - buttonBox!.y) < 100)
      await ui.screenshot(`error-${width}`)
    }
    await ui.page.goBack()
    await ui.shows('nodes ready')
    assert.equal(await error.isVisible(), false)
  })

  it('names an action that fails after the user has left its page', async () => {
    await ui.open('messages')
    await ui.page.getByLabel('Topic', { exact: true }).fill('a/+')
    const release = await holdChanges()
    await ui.press('Publish')
    await followLink(ui.page, 'Rules')
    release()
    await assertInView(alert(/^"Publish" has failed: .*wildcard/))
    await ui.screenshot('late-error')
  })

  it('cancels an open confirmation on Back', async () => {
    await ui.retain('kept', 'x')
    await ui.open('messages')
    await ui.press('Delete')
    await ui.page.getByRole('dialog').waitFor()
    await ui.page.goBack()
    await ui.page.getByRole('dialog').waitFor({ state: 'detached' })
    await ui.api('GET', 'retained/message?topic=kept')
  })

  it('shows a generated secret until it is dismissed, even after Back with the editor open @ci', async () => {
    await ui.open('users')
    await ui.press('Add a user')
    await ui.page.getByLabel('Name').fill('meter')
    await ui.page.goBack()
    const saved = ui.page.waitForResponse(/users\/meter/)
    await ui.press('Save')
    const { secret } = (await (await saved).json()) as { secret: string }
    const field = ui.page.getByLabel('Copy this secret now')
    await assertInView(field)
    await ui.page.getByRole('heading', { name: 'New user' }).waitFor({ state: 'detached' })
    assert.ok(await hasFocus(field))
    await ui.screenshot('secret')
    await ui.page.keyboard.press('Escape')
    await declineReload()
    assert.equal(await field.inputValue(), secret)
    await ui.press('I have copied it')
    await field.waitFor({ state: 'detached' })
  })

  it("asks before a reload discards a draft, and locates a rule's error", async () => {
    await ui.api('PUT', 'rules', { rules: [{ name: 'first', filters: ['noise'], drop: true }] })
    const draft = JSON.stringify({ filters: ['a'], where: 'qos > 0 && nothing', drop: true })
    await ui.open('rules')
    await ui.press('Add a rule')
    await ui.page.getByLabel('Name').fill('second')
    await ui.page.getByLabel('Definition').fill(draft)
    await declineReload()
    assert.equal(await ui.page.getByLabel('Definition').inputValue(), draft)
    await ui.press('Save')
    await assertInView(alert(/^rule second, where: Unknown variable: nothing, at character 12 /))
    assert.ok(await hasFocus(ui.button('Save')))
  })

  it('signs out, which removes the token and the data', async () => {
    await ui.open('')
    await ui.shows('nodes ready')
    await ui.screenshot('signed-in')
    await ui.press('Sign out')
    await ui.page.getByRole('textbox', { name: 'Token' }).waitFor()
    assert.equal(await ui.page.evaluate(() => sessionStorage.length), 0)
    assert.equal(await ui.page.locator('main').innerText(), '')
  })
})
