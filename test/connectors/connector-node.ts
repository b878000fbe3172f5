import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { configSchema } from '../../src/config/schema.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { adminFetch } from '../support/admin-fetch.ts'

const WAIT_MS = 200_000
const POLL_MS = 100
const PUBLISHES_AT_ONCE = 500

export interface ConnectorView {
  readonly state: string
  readonly messages: number
  readonly sent: number
  readonly rejected: number
  readonly dropped: number
  readonly failures: number
  readonly lastError: { readonly text: string } | null
}

/** A real node in the test process. It trusts every user name, and its secret file `password` contains `secret`. */
export class ConnectorNode {
  readonly node: Awaited<ReturnType<typeof createNode>>
  readonly #directory: string

  private constructor(node: ConnectorNode['node'], directory: string) {
    this.node = node
    this.#directory = directory
  }

  static async start(
    cluster: string,
    acl = 'pattern readwrite #',
    components: Parameters<typeof createNode>[1] = {
      logger: silentLogger,
      access: { authenticate: () => true },
    },
  ): Promise<ConnectorNode> {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-connector-'))
    await writeFile(join(directory, 'password'), 'secret')
    await writeFile(join(directory, 'acl'), acl)
    const listen = { host: '127.0.0.1', port: 0 }
    const config = configSchema.parse({
      node: { id: cluster, cluster, dataDir: join(directory, 'data'), secretsDir: directory },
      mqtt: listen,
      mesh: listen,
      admin: listen,
      auth: { anonymous: true, aclFile: join(directory, 'acl') },
      queues: { declared: [{ name: 'rejected' }] },
    })
    const node = await createNode(config, components)
    await node.whenReady()
    return new ConnectorNode(node, directory)
  }

  get mqttPort(): number {
    return Number(this.node.mqttAddress.split(':').at(-1))
  }

  writeSecret(file: string, text: string): Promise<void> {
    return writeFile(join(this.#directory, file), text)
  }

  async apply(name: string, keys: object): Promise<void> {
    const response = await adminFetch(`${this.node.adminUrl}/api/v1/connectors/${name}`, {
      method: 'PUT',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ definition: { name, deadLetters: 'rejected', ...keys } }),
    })
    assert.ok(response.ok, await response.text())
  }

  async publish(messages: readonly { readonly topic: string; readonly payload: string }[]): Promise<void> {
    for (let at = 0; at < messages.length; at += PUBLISHES_AT_ONCE)
      await Promise.all(
        messages.slice(at, at + PUBLISHES_AT_ONCE).map(one => this.node.publish({ ...one, qos: 1 })),
      )
  }

  /** Polls a connector's status until `isReached` holds, and returns that status. */
  async until(
    name: string,
    isReached: (view: ConnectorView) => boolean | Promise<boolean>,
  ): Promise<ConnectorView> {
    for (const endMs = Date.now() + WAIT_MS; ; await pause(POLL_MS)) {
      const view = (await (
        await adminFetch(`${this.node.adminUrl}/api/v1/connectors/${name}`)
      ).json()) as ConnectorView
      if (await isReached(view)) return view
      if (Date.now() > endMs)
        assert.fail(`timed out waiting for ${String(isReached)}: ${JSON.stringify(view)}`)
    }
  }

  async stop(): Promise<void> {
    await this.node.stop()
    await rm(this.#directory, { recursive: true, force: true })
  }
}

/** Messages on `topicCount` topics below `name`, with the payloads `NAME-0.`, `NAME-1.` and so on. */
export function numbered(
  name: string,
  count: number,
  topicCount: number,
): { topic: string; payload: string }[] {
  return Array.from({ length: count }, (_, at) => ({
    topic: `${name}/${at % topicCount}`,
    payload: `${name}-${at}.`,
  }))
}

/** Asserts that exactly the expected payloads arrived, first in order per topic. Returns the number of duplicates. */
export function assertArrived(
  expected: readonly { readonly topic: string; readonly payload: string }[],
  arrived: readonly string[],
): number {
  const sent = new Map(expected.map(({ topic, payload }, at) => [payload, { topic, at }]))
  const firsts = new Set(arrived)
  assert.deepEqual(
    [...sent.keys()].filter(payload => !firsts.has(payload)).slice(0, 5),
    [],
    'messages are missing',
  )
  const latest = new Map<string, number>()
  for (const payload of firsts) {
    const { topic, at } = sent.get(payload) ?? assert.fail(`${payload.slice(0, 40)} should not have arrived`)
    assert.ok(at > (latest.get(topic) ?? -1), `${payload} arrived out of order`)
    latest.set(topic, at)
  }
  return arrived.length - firsts.size
}
