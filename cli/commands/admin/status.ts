import { directoryOps, type DirectoryView } from '../../../src/schemas/admin/directory.ts'
import { modeOps } from '../../../src/schemas/admin/mode.ts'
import { statusOps, type NodeStatusView } from '../../../src/schemas/admin/status.ts'
import { errorMessage } from '../../../core/errors.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient, quantity, wholeNumber } from '../../admin/admin-options.ts'
import { WAIT_CONDITIONS, waitForStatus, type WaitGoal } from '../../admin/wait-for-status.ts'
import { defineCommand, TEXT } from '../../define-command.ts'
import { UsageError } from '../../errors.ts'
import { fetchHealth } from '../../admin/fetch-health.ts'
import { renderSequences } from '../../views/directory-view.ts'
import { renderEtcd } from '../../views/etcd-view.ts'
import { renderStatus } from '../../views/status-view.ts'
import { printResult } from '../../io.ts'
import { clusterOps, type ManagedEtcdStatus } from '../../../src/schemas/admin/cluster.ts'

const WAIT_SECONDS_MAX = 86_400
const WAIT_NODES_MAX = 10_000

export const statusCommand = defineCommand({
  command: 'status',
  describe: 'Show an overview of the cluster',
  builder: yargs =>
    addAdminOptions(yargs)
      .option('wait', {
        type: 'string',
        describe:
          'first wait for a condition: ready (the default; this node is ready), failover (all members are ready, and lost nodes have failed over) or healthy (also, replicas are in sync and managed etcd voters are up)',
      })
      .option('nodes', {
        ...TEXT,
        describe: 'with --wait: also wait until at least this many nodes are ready',
      })
      .option('timeout', {
        ...TEXT,
        describe: 'with --wait: exit with 1 after this time, in seconds or as a duration; 2m by default',
      }),
  handler: async argv => {
    const client = adminClient(argv)
    const goal = waitGoal(argv)
    if (goal !== undefined) await waitForStatus(client, goal)
    const [status, mode, { warnings, connectorsError }, etcd, directory] = await Promise.all([
      client.call(statusOps.show),
      client.call(modeOps.show).catch(() => undefined),
      fetchHealth(client),
      fetchEtcd(client),
      fetchDirectory(client),
    ])
    printResult(
      argv,
      {
        ...status,
        checks: [...status.checks, ...unknownConnectorChecks(connectorsError)],
        warnings,
        ...(mode && { mode }),
        ...(etcd && { etcd }),
        ...(directory && { directory }),
      },
      (result, nowMs) =>
        [renderStatus(result, nowMs), directory && renderSequences(directory), etcd && renderEtcd(etcd)]
          .filter(Boolean)
          .join('\n\n'),
    )
  },
})

function waitGoal({
  wait,
  nodes,
  timeout,
}: Record<'wait' | 'nodes' | 'timeout', string | undefined>): WaitGoal | undefined {
  if (wait === undefined) {
    if ((nodes ?? timeout) !== undefined) throw new UsageError('--nodes and --timeout require --wait')
    return undefined
  }
  const condition = wait === '' ? 'ready' : WAIT_CONDITIONS.find(name => name === wait)
  if (condition === undefined)
    throw new UsageError(
      `--wait must be one of ${WAIT_CONDITIONS.join(', ')}, got "${wait}"; --timeout sets the time limit`,
    )
  return {
    condition,
    nodesMin: wholeNumber('nodes', nodes ?? '1', 1, WAIT_NODES_MAX),
    timeoutMs: 1000 * quantity('timeout', timeout ?? '2m', 'seconds', 1, WAIT_SECONDS_MAX),
  }
}

function unknownConnectorChecks(error: string | undefined): NodeStatusView['checks'] {
  if (error === undefined) return []
  return [{ name: 'connectors', ok: true, warns: true, detail: `their state is unknown: ${error}` }]
}

/** Returns undefined unless the cluster uses the directory. Never rejects. */
async function fetchDirectory(client: AdminClient): Promise<DirectoryView | undefined> {
  const view = await client.call(directoryOps.show).catch(() => undefined)
  return view?.members.length ? view : undefined
}

/** Returns undefined unless etcd is managed. Never rejects. */
async function fetchEtcd(client: AdminClient): Promise<ManagedEtcdStatus | undefined> {
  try {
    const etcd = await client.call(clusterOps.etcd)
    return etcd.members.length === 0 ? undefined : etcd
  } catch (error) {
    return { members: [], warnings: [`the state of etcd is unknown: ${errorMessage(error)}`] }
  }
}
