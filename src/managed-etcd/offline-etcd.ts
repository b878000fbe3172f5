import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { EtcdAdmin, type MemberReport } from '../../coordination/etcd/etcd-admin.ts'
import { EtcdCoordinationStore } from '../../coordination/etcd/etcd-coordination-store.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import { etcdCommand, EtcdProcess } from './etcd-process.ts'
import type { MemberContext } from './member-context.ts'

/** etcd requires the form HOST:PORT for a socket's name, and creates the socket in its working directory. */
const CLIENT_SOCKET = 'client:0'
const PEER_SOCKET = 'peer:0'
const POLL_INTERVAL_MS = 200
const START_TIMEOUT_MS = 300_000
const REQUEST_TIMEOUT_MS = 30_000

/**
 * Runs a single-member etcd on `dataDir` while `use` runs. It listens only on Unix sockets in a private directory, so no node can see it.
 * With a `token` it creates a cluster. Without one it opens existing data and drops the other members from it, so pass a copy.
 */
export async function withOfflineEtcd<T>(
  context: MemberContext,
  { dataDir, ...bootstrap }: { readonly dataDir: string; readonly token?: string },
  use: (store: CoordinationStore, report: MemberReport) => Promise<T>,
): Promise<T> {
  const { etcd, self, clock, random, logger } = context
  const cwd = await mkdtemp(join(tmpdir(), 'grapevine-etcd-'))
  const url = `unix:${join(cwd, CLIENT_SOCKET)}`
  // Without certificates, the former peers refuse this process.
  const settings = { ...etcd, caFile: undefined, certFile: undefined, keyFile: undefined }
  const peers = [{ name: self.nodeId, peerUrl: self.peerUrl }]
  const overrides = {
    'listen-client-urls': `unix://${CLIENT_SOCKET}`,
    'listen-peer-urls': `unix://${PEER_SOCKET}`,
    'force-new-cluster': bootstrap.token === undefined,
  }
  const command = etcdCommand(settings, self, dataDir, { peers, ...bootstrap }, overrides)
  const running = new EtcdProcess(command, clock, logger, cwd)
  try {
    const report = await untilServing(context, running, url)
    const options = { endpoints: [url], timeoutMs: REQUEST_TIMEOUT_MS, clock, random, logger }
    const store = await EtcdCoordinationStore.connect(options)
    return await use(store, report).finally(() => store.close())
  } finally {
    await running.stop()
    await rm(cwd, { recursive: true, force: true })
  }
}

async function untilServing(
  { clock, signal }: MemberContext,
  running: EtcdProcess,
  url: string,
): Promise<MemberReport> {
  const admin = new EtcdAdmin({}, () => clock.wallNow())
  try {
    for (const endMs = clock.now() + START_TIMEOUT_MS; clock.now() < endMs;) {
      const exit = await Promise.race([running.exited, delay(POLL_INTERVAL_MS, undefined, { signal })])
      if (exit !== undefined) throw new Error(`etcd ended with ${exit}`)
      const report = await admin.report(url).catch(() => undefined)
      if (report !== undefined) return report
    }
    throw new Error(`etcd did not start within ${START_TIMEOUT_MS / 1000} s`)
  } finally {
    admin.close()
  }
}
