import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { Level } from 'level'
import mqtt from 'mqtt'
import { configSchema } from '../../src/config/schema.ts'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { damageAt, flipBit, garble } from '../storage/level-damage.ts'
import { silentLogger } from '../support/silent-logger.ts'

/** Incompressible, and larger than a block. */
const payloads = Array.from({ length: 10 }, (_, index) =>
  createHash('shake256', { outputLength: 4000 }).update(String(index)).digest('base64'),
)
const MARK = payloads[5]!.slice(1000, 1020)
const SESSION = { clientId: 'device', clean: false, reconnectPeriod: 0 }

describe('A single node with a damaged LevelDB', function () {
  this.timeout(60_000)
  let dataDir: string
  let node: GrapevineNode
  const storeDir = (): string => join(dataDir, 'store')

  async function start(storage = {}): Promise<void> {
    const config = {
      storage,
      node: { dataDir },
      mqtt: { host: '127.0.0.1', port: 0 },
      admin: { port: 0 },
      auth: { anonymous: true },
    }
    node = await createNode(configSchema.parse(config), { logger: silentLogger })
    await node.whenReady()
  }

  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'grapevine-damage-'))
    await start()
    const device = await mqtt.connectAsync(`mqtt://${node.mqttAddress}`, SESSION)
    await device.subscribeAsync('t', { qos: 1 })
    await device.endAsync()
    for (const payload of payloads) await node.publish({ topic: 't', payload, qos: 1 })
    await node.stop()
  })

  afterEach(async () => {
    await node.stop()
    await rm(dataDir, { recursive: true })
  })

  /** Resumes the session, and returns the indexes of the messages that it does not get. */
  async function missing(): Promise<number[]> {
    const received: string[] = []
    const device = mqtt.connect(`mqtt://${node.mqttAddress}`, SESSION)
    await new Promise<void>(resolve =>
      device.on('message', (_, payload) => {
        received.push(payload.toString())
        if (received.at(-1) === payloads.at(-1)) resolve()
      }),
    )
    await device.endAsync()
    return payloads.flatMap((payload, index) => (received.includes(payload) ? [] : [index]))
  }

  async function count(outcome: string): Promise<number> {
    const metrics = await (await fetch(`${node.adminUrl}/metrics`)).text()
    return Number(new RegExp(`damaged_records_total{.*outcome="${outcome}".*} (\\d+)`).exec(metrics)?.[1])
  }

  async function backUp(): Promise<Buffer> {
    return gunzipSync(await (await fetch(`${node.adminUrl}/api/v1/backup`, { method: 'POST' })).bytes())
  }

  /** Opens the closed store without the broker, which moves the log's rows into a table. */
  async function withLevel(use: (level: Level<string, Buffer>) => Promise<void>): Promise<void> {
    const level = new Level<string, Buffer>(storeDir(), { valueEncoding: 'buffer' })
    await use(level).finally(() => level.close())
  }

  it('corrects a flipped bit in its log', async () => {
    await damageAt(storeDir(), MARK, flipBit)
    await start()
    assert.deepEqual([await missing(), await count('repaired'), await count('lost')], [[], 1, 0])
  })

  it('starts without a message that is garbled in a table', async () => {
    await withLevel(level => level.open())
    await damageAt(storeDir(), MARK, garble)
    await start()
    assert.deepEqual([await missing(), await count('lost')], [[5], 1])
  })

  it('fails a backup that finds damage, and has the repaired message in the next one', async () => {
    await start({ scrubBytesPerSecond: 0 })
    await damageAt(storeDir(), MARK, flipBit)
    await assert.rejects(backUp())
    assert.ok((await backUp()).includes(payloads[5]!))
  })

  it('can still be backed up once it has reported damage that it cannot repair', async () => {
    // The key sorts among the settings, which a salvage must not lose.
    const value = createHash('sha512').digest('base64')
    await withLevel(level => level.put('coordination/padding', Buffer.from(value)))
    await start({ scrubBytesPerSecond: 0 })
    await damageAt(storeDir(), value, garble)
    await assert.rejects(backUp())
    assert.ok((await backUp()).includes(payloads[5]!))
  })

  it('starts without a damaged message whose block has a valid checksum, as after a compaction', async () => {
    await withLevel(async level => {
      const [key, value] = (await level.iterator().all()).find(row => row[1].includes(MARK))!
      garble(value, 100)
      await level.put(key, value)
    })
    await start()
    assert.deepEqual([await missing(), await count('lost')], [[5], 1])
  })
})
