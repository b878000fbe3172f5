import assert from 'node:assert/strict'
import { chromium, type Browser, type Page } from 'playwright-core'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'
import { chromiumOnPath } from './browser.ts'

describe("the dashboard's queues in Chromium", function () {
  this.timeout(120_000)
  let mesh: RealMesh
  let browser: Browser
  let page: Page

  before(async function () {
    const executablePath = chromiumOnPath()
    if (executablePath === undefined) this.skip()
    browser = await chromium.launch({ executablePath })
    page = await browser.newPage()
    const declared = [
      { name: 'jobs', filters: ['jobs/#'] },
      { name: 'news', filters: ['news/#'] },
    ]
    mesh = await RealMesh.start({ nodeIds: ['node-0'], store: 'shared', config: { queues: { declared } } })
  })
  after(async () => {
    await browser?.close()
    await mesh?.close()
  })

  const open = (queue: string) => page.goto(`${mesh.node(0).adminUrl}/#/queues?id=${queue}`)
  const press = (name: string) => page.getByRole('button', { name, exact: true }).click()

  it('lists dead letters by cause as text, and purges them', async () => {
    const consumer = await RawClient.open(Number(mesh.node(0).mqttAddress.split(':').at(-1)), 5)
    await consumer.connect({ clientId: 'consumer' })
    await consumer.subscribe('$queue/jobs', { qos: 1 })
    for (const reasonString of ['no stock', '<b>no price</b>', '<b>no price</b>']) {
      await consumer.publishThrough('jobs/1', 'm', { qos: 1 })
      const { messageId = 0 } = await consumer.take('publish')
      consumer.send({ cmd: 'puback', messageId, reasonCode: 0x99, properties: { reasonString } })
    }
    consumer.send({ cmd: 'disconnect' })
    await open('jobs.dead-letters')
    const causes = page.getByRole('region', { name: 'Dead letters by cause' })
    await causes.getByRole('row', { name: /^2 jobs rejected <b>no price<\/b>/ }).waitFor()
    await causes.getByRole('row', { name: /^1 jobs rejected no stock/ }).waitFor()

    await press('Purge the queue')
    await press('Purge')
    await page.getByText('3 messages discarded.').waitFor()
    await page.getByText('The queue is empty.').waitFor()
    assert.equal(await causes.count(), 0)
  })

  it('empties a queue whose filter matches the messages that it republishes', async () => {
    await (await mesh.connect(0, 'editor')).publishAsync('news/1', 'm', { qos: 1 })
    await open('news')
    await page.getByRole('row', { name: /^news\/1/ }).waitFor()
    await press('Republish all messages')
    await press('Republish')
    await page.getByText('1 message was republished.').waitFor()
    await page.getByText('The queue is empty.').waitFor()
  })
})
