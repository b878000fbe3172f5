import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { BrokerProcess } from '../support/broker-process.ts'
import { assertInView, DashboardDriver, hasFocus } from './dashboard-driver.ts'

describe('the dashboard while the cluster changes', function () {
  this.timeout(300_000)
  const ui = new DashboardDriver(['node-0'])

  it('marks its figures as old while its node is paused, and after the node is killed @ci', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-paused-'))
    const token = 'the-token-of-this-node'
    const broker = await BrokerProcess.withFlags(directory, { 'admin.token': token }).untilReady()
    const notice = ui.page.getByText(/^Not updated since \d/)
    const opacity = () => ui.page.locator('main').evaluate(main => Number(getComputedStyle(main).opacity))
    try {
      await ui.page.goto(`${broker.adminUrl}/#token=${token}`)
      await ui.shows('1 of 1')
      await ui.page.getByRole('heading', { name: 'Recent events' }).scrollIntoViewIfNeeded()
      broker.signal('SIGSTOP')
      await assertInView(notice)
      assert.ok((await opacity()) < 1)
      await ui.screenshot('paused-node')
      broker.signal('SIGCONT')
      await notice.waitFor({ state: 'hidden' })
      await broker.kill()
      await ui.shows(/^Not updated since .* This node is not responding/)
      assert.ok((await opacity()) < 1)
    } finally {
      await broker.kill()
      await rm(directory, { recursive: true, force: true })
    }
  })

  it('shows the messages that reach an open queue, and its deletion', async () => {
    await ui.api('PUT', 'queues/jobs', { filters: ['jobs/#'] })
    await ui.open('queues')
    await ui.press('jobs')
    await ui.shows('The queue is empty.')
    await ui.api('POST', 'publish', { topic: 'jobs/1', payload: 'paint', qos: 1 })
    await ui.row('paint').waitFor()
    await ui.api('DELETE', 'queues/jobs')
    await ui.shows('There is no queue jobs.')
    assert.equal(await ui.button('Delete the queue').count(), 0)
  })

  it('follows a retained message from its publication to its deletion', async () => {
    await ui.open('messages')
    await ui.shows('No retained message matches.')
    await ui.retain('lamp', 'bright')
    await ui.press('lamp')
    await ui.shows('bright')
    await ui.retain('lamp', 'dimmed')
    await ui.shows('dimmed')
    await ui.retain('lamp', '')
    await ui.shows('This topic has no retained message.')
    await ui.shows('No retained message matches.')
    assert.equal(await ui.page.getByText('dimmed').count(), 0)
  })

  it('deletes a retained message in the topic tree, and shows it as deleted', async () => {
    await ui.retain('door/state', 'ajar')
    await ui.open('topics')
    await ui.press('door/state')
    await ui.page.getByLabel('Payload', { exact: true }).getByText('ajar').waitFor()
    await ui.screenshot('retained-topic')
    await ui.press('Delete the retained message')
    await ui.confirm('Delete')
    await ui.button('door/state').getByText('retained message deleted').waitFor()
    await ui.button('Delete the retained message').waitFor({ state: 'detached' })
    assert.doesNotMatch(await ui.page.locator('main').innerText(), /\(empty\)|ajar/)
    await ui.screenshot('deleted-topic')
    await ui.press('Pause')
    await ui.shows(/^Paused\. The messages are from \d/)
  })

  it('shows that a client has left, in the list and on its page, and until when it is banned', async () => {
    const connect = () => ui.mesh.connect(0, 'pump', { properties: { sessionExpiryInterval: 600 } })
    const first = await connect()
    await ui.open('clients')
    await ui.row('pump').getByText('connected').waitFor()
    await first.endAsync()
    await ui.row('pump').getByText('offline').waitFor()
    const second = await connect()
    await ui.page.getByRole('link', { name: 'pump' }).click()
    await ui.shows(/^connected from/)
    await second.endAsync()
    await ui.shows(/^offline since/)
    await ui.api('POST', 'bans', { by: 'client', value: 'pump', seconds: 3600 })
    const { bans } = await ui.api<{ bans: { untilMs: number }[] }>('GET', 'bans')
    const until = ui.page.getByText('is banned until').locator('time')
    assert.equal(await until.getAttribute('datetime'), new Date(bans[0]!.untilMs).toISOString())
    await ui.screenshot('banned-client')
    await ui.press('Lift ban')
    await until.waitFor({ state: 'detached' })
  })

  it('keeps an explanation current, and separates the filters of a client', async () => {
    const client = await ui.mesh.connect(0, 'panel')
    await client.subscribeAsync(['r/#', 'r/+/temp'])
    await ui.open('routing')
    await ui.page.getByLabel('Topic', { exact: true }).fill('r/1/temp')
    await ui.press('Explain')
    await ui.shows(/r\/#, r\/\+\/temp|r\/\+\/temp, r\/#/)
    await client.endAsync()
    await ui.shows('No subscribers.')
    await ui.row('panel').waitFor({ state: 'detached' })
  })

  it('keeps the focus and an expanded payload when rows change @ci', async () => {
    for (const name of ['b', 'c']) await ui.api('PUT', `queues/${name}`, { filters: [`${name}/#`] })
    await ui.api('POST', 'publish', { topic: 'c/1', payload: '{"first":1}', qos: 1 })
    await ui.open('queues')
    await ui.button('c').focus()
    await ui.api('DELETE', 'queues/b')
    await ui.button('b').waitFor({ state: 'detached' })
    assert.ok(await hasFocus(ui.button('c')))
    await ui.page.keyboard.press('Enter')
    await ui.page.getByText('{"first":1}').click()
    await ui.api('POST', 'publish', { topic: 'c/2', payload: 'second', qos: 1 })
    await ui.row('second').waitFor()
    assert.ok(await ui.page.getByText('"first": 1').isVisible())
  })

  it('keeps the focus on the link of a warning, and deletes the connector that it leads to', async () => {
    // The secret is missing, so the connector never connects.
    const definition = { type: 'http', url: ui.mesh.node(0).adminUrl, filters: ['lake/#'], secretFile: 'key' }
    await ui.api('PUT', 'connectors/lake', { definition })
    await ui.api('POST', 'publish', { topic: 'lake/1', qos: 1 })
    await ui.open('')
    await ui.page.getByRole('link', { name: 'connector lake' }).first().focus()
    await ui.nextRefresh()
    await ui.page.keyboard.press('Enter')
    await ui.press('Delete')
    await ui.confirm('Delete')
    await ui.shows('No connectors.')
    assert.deepEqual((await ui.api<{ connectors: object[] }>('GET', 'connectors')).connectors, [])
  })
})
