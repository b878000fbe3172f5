import assert from 'node:assert/strict'
import { join } from 'node:path'
import { chromium, type Browser, type Locator, type Page } from 'playwright-core'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { chromiumOnPath } from './browser.ts'

const TOKEN = 'the-token-of-the-operator'

/** A cluster and a browser for the tests of the calling suite. Each test gets a new, signed-in tab, in which no script may fail. */
export class DashboardDriver {
  mesh!: RealMesh
  page!: Page

  constructor(nodeIds: readonly string[]) {
    const pageErrors: Error[] = []
    let browser: Browser | undefined
    before(async () => {
      browser = await chromium.launch({ executablePath: chromiumOnPath() ?? 'chromium' })
      const admin = { port: 0, operators: [`ann=${TOKEN}`] }
      this.mesh = await RealMesh.start({ nodeIds, store: 'shared', config: { ...strictBarrier, admin } })
    })
    beforeEach(async () => {
      this.page = await browser!.newPage({ viewport: { width: 1100, height: 600 } })
      // A scanned list is refreshed rarely on a slow machine.
      this.page.setDefaultTimeout(90_000)
      this.page.on('pageerror', error => pageErrors.push(error))
    })
    afterEach(async () => {
      await this.page.close()
      await this.mesh.endClients()
      assert.deepEqual(pageErrors.splice(0), [])
    })
    after(async () => {
      await browser?.close()
      await this.mesh?.close()
    })
  }

  /** Signs in, and opens the page whose address follows `#/`. */
  async open(address: string): Promise<void> {
    const { adminUrl } = this.mesh.node(0)
    await this.page.goto(`${adminUrl}/#token=${TOKEN}`)
    await this.shows('seen by node-0')
    await this.page.goto(`${adminUrl}/#/${address}`)
    if (address !== '') await this.page.locator('main:focus').waitFor()
  }

  /** Acts as another operator. */
  async api<View>(method: string, path: string, body?: object): Promise<View> {
    const response = await fetch(`${this.mesh.node(0).adminUrl}/api/v1/${path}`, {
      method,
      headers: { authorization: `Bearer ${TOKEN}`, ...(body && { 'content-type': 'application/json' }) },
      ...(body && { body: JSON.stringify(body) }),
    })
    assert.ok(response.ok, await response.clone().text())
    return (await response.json()) as View
  }

  async retain(topic: string, payload: string): Promise<void> {
    await this.api('POST', 'publish', { topic, payload, qos: 1, retain: true })
  }

  button(name: string): Locator {
    return this.page.getByRole('button', { name, exact: true }).last()
  }

  press(name: string): Promise<void> {
    return this.button(name).click()
  }

  confirm(name: string): Promise<void> {
    return this.page.getByRole('dialog').getByRole('button', { name, exact: true }).click()
  }

  row(text: string): Locator {
    return this.page.getByRole('row').filter({ hasText: text }).first()
  }

  shows(text: string | RegExp): Promise<void> {
    return this.page.getByText(text).first().waitFor()
  }

  /** Waits until the page has drawn the data of a poll that began after this call. */
  async nextRefresh(): Promise<void> {
    for (let i = 0; i < 2; i++) await this.page.waitForRequest(/v1\/status$/)
  }

  /** Saves what the window shows, if `SCREENSHOTS` names a directory. */
  async screenshot(name: string): Promise<void> {
    const directory = process.env['SCREENSHOTS']
    if (directory !== undefined) await this.page.screenshot({ path: join(directory, `${name}.png`) })
  }
}

/** Fails unless the whole element is in the window, without scrolling to it. */
export async function assertInView(locator: Locator): Promise<void> {
  await locator.waitFor()
  const isInView = await locator.evaluate(element => {
    const { top, left, bottom, right } = element.getBoundingClientRect()
    return top >= 0 && left >= 0 && bottom <= innerHeight && right <= innerWidth
  })
  assert.ok(isInView, `${String(locator)} is out of view`)
}

export function hasFocus(locator: Locator): Promise<boolean> {
  return locator.evaluate(element => element === document.activeElement)
}
