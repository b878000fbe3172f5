import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { TestPki } from '../auth/test-pki.ts'
import { BrokerProcess, type ExtraConfig } from '../support/broker-process.ts'
import { eventually } from '../support/polling.ts'

export const run = promisify(execFile)

export function clientSource(file: string): string {
  return join(import.meta.dirname, 'clients', file)
}

/** Returns the certificates `server` and `device`, both issued by `ca`. */
export function createPki(): TestPki {
  const pki = new TestPki()
  pki.issue('ca')
  pki.issue('server', { by: 'ca', extensions: ['subjectAltName=DNS:localhost'] })
  pki.issue('device', { by: 'ca' })
  return pki
}

interface TlsBrokerOptions {
  /** Further keys of `mqtt.tls`. */
  readonly tls?: object
  readonly config?: ExtraConfig
  readonly workers?: number
  readonly nodeArgs?: readonly string[]
}

export type TlsBroker = BrokerProcess & { readonly tlsPort: number }

/** Starts a broker process with a TLS port. Its data is removed with `pki`. */
export async function startTlsBroker(
  pki: TestPki,
  { tls, config, workers = 1, nodeArgs }: TlsBrokerOptions,
): Promise<TlsBroker> {
  const directory = mkdtempSync(pki.path('broker-'))
  const address = { host: '127.0.0.1', port: 0 }
  const files = { certFile: pki.path('server.pem'), keyFile: pki.path('server.key') }
  const node = { id: 'edge', dataDir: join(directory, 'data'), workers }
  const mqtt = { ...address, tls: { ...address, ...files, ...tls } }
  const broker = await BrokerProcess.start(directory, { node, mqtt, ...config }, nodeArgs)
  const [, url = ''] = await broker.listenerUrls()
  return Object.assign(broker, { tlsPort: Number(new URL(url).port) })
}

/** Waits for these counts of open TLS connections. It polls, because `/metrics` omits a worker that is slow to respond. */
export function untilConnections(broker: BrokerProcess, expected: Record<string, number>): Promise<void> {
  return eventually(async () => assert.deepEqual(await connectionsByEngine(broker), expected))
}

async function connectionsByEngine({ adminUrl }: BrokerProcess): Promise<Record<string, number>> {
  const metrics = await (await fetch(`${adminUrl}/metrics`)).text()
  const counts: Record<string, number> = {}
  for (const [, engine = '', count] of metrics.matchAll(
    /^grapevine_mqtt_tls_connections\{.*engine="(\w+)".* (\d+)$/gm,
  ))
    counts[engine] = (counts[engine] ?? 0) + Number(count)
  return counts
}
