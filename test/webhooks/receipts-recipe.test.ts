import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parse } from 'yaml'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { PostgresServer } from '../../bench/peers/postgres-server.ts'
import type { WebhookConfig } from '../../src/webhooks/webhooks.ts'
import { signatureHeaders, signingKey } from '../../src/webhooks/signature.ts'
import { eventually } from '../support/polling.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'

const ROOT = join(import.meta.dirname, '../..')

interface Row {
  readonly publisher: string
  readonly outcome: string
  readonly queued_at: Date
}

describe('the recipe that stores receipts in PostgreSQL', function () {
  this.timeout(120_000)
  let database: PostgresServer
  let receiver: ChildProcess
  let mesh: RealMesh
  let webhook: WebhookConfig
  let question: string

  before(async () => {
    const page = await readFile(join(ROOT, 'docs/use/RECEIPTS.md'), 'utf8')
    const [yaml = '', tables = '', program = '', query = ''] = page
      .matchAll(/```\w+\n(.*?)```/gs)
      .map(([, code]) => code)
    question = query
    database = await PostgresServer.start()
    await database.query(tables)
    const [port = 0] = await freePorts(1)
    webhook = {
      ...(parse(yaml) as { webhooks: [WebhookConfig] }).webhooks[0],
      url: `http://127.0.0.1:${port}/`,
    }
    const env = { DATABASE_URL: database.urlOf('admin'), WEBHOOK_SECRET: webhook.secret, PORT: String(port) }
    receiver = spawn(process.execPath, ['--input-type=module', '-e', program], {
      cwd: ROOT,
      env,
      stdio: 'inherit',
    })
    await eventually(() => fetch(webhook.url))
    mesh = await RealMesh.start({
      store: 'shared',
      nodeIds: ['node-0', 'node-1'],
      config: { ...strictBarrier, webhooks: [webhook] },
    })
  })
  after(async () => {
    await mesh.close()
    receiver.kill()
    await database.close()
  })

  /** Runs the manual's query for every minute since `sinceMs`. */
  async function ask(sinceMs: number): Promise<Row[]> {
    const rows: Row[] = []
    for (let atMs = sinceMs - (sinceMs % 60_000); atMs <= Date.now(); atMs += 60_000)
      rows.push(
        ...(await database.query<Row>(question.replace('2027-01-10 14:02', new Date(atMs).toISOString()))),
      )
    return rows
  }

  it('answers whether a device got its commands, and if not, why', async () => {
    const session = { clean: false, properties: { sessionExpiryInterval: 600 } }
    const device = await mesh.connect(0, '4711', session)
    await device.subscribeAsync('devices/4711/#', { qos: 1 })
    const backend = await mesh.connect(1, "o'backend")
    const sinceMs = Date.now()
    const send = (properties = {}) =>
      backend.publishAsync('devices/4711/command', 'open', { qos: 1, properties })
    const untilOutcomes = (...expected: string[]) =>
      eventually(async () =>
        assert.deepEqual(
          (await ask(sinceMs)).map(({ outcome }) => outcome),
          expected,
        ),
      )

    await backend.publishAsync('devices/4711/news', 'not selected', { qos: 1 })
    await send({ correlationData: Buffer.from('order 1') })
    await untilOutcomes('acknowledged')
    await device.endAsync()
    await send({ messageExpiryInterval: 1 })
    await untilOutcomes('acknowledged', 'expired')
    await send()
    await mesh.connect(1, '4711', { clean: true })
    await untilOutcomes('acknowledged', 'expired', 'session-replaced')
    assert((await ask(sinceMs)).every(({ publisher }) => publisher === "o'backend"))
    const select =
      "SELECT convert_from(correlation_data, 'UTF8') AS data FROM receipts WHERE outcome = 'acknowledged'"
    assert.deepEqual(await database.query(select), [{ data: 'order 1' }])
  })

  it('stores a repeated request once, and none with a wrong signature', async () => {
    const body = Buffer.from(
      JSON.stringify({ events: [{ event: 'message.acknowledged', subscriber: 'other', atMs: 1 }] }),
    )
    const post = async (id: string, secret: string) =>
      (
        await fetch(webhook.url, {
          method: 'POST',
          body,
          headers: signatureHeaders(signingKey(secret), id, Date.now(), body),
        })
      ).status
    assert.deepEqual(
      [await post('a', webhook.secret), await post('a', webhook.secret), await post('b', 'wrong')],
      [204, 204, 401],
    )
    assert.equal((await database.query("SELECT 1 FROM receipts WHERE subscriber = 'other'")).length, 1)
  })
})
