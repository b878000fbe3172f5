import { rm } from 'node:fs/promises'
import { votersOf } from '../../src/config/etcd-voters.ts'
import { originOf } from '../../src/config/config-reload.ts'
import { loadConfig } from '../../src/config/load-config.ts'
import { workerCount } from '../../src/config/worker-count.ts'
import { workerConfig, workerIndices } from '../../src/config/worker-plan.ts'
import { discardsReplica, setDiscardsReplica } from '../../src/node/data-dir.ts'
import { writeEarlyRestartNotice } from '../../src/node/wiring/early-restart-notice.ts'
import { createLogger } from '../../src/observability/logger.ts'
import { systemPorts } from '../../src/system/system-ports.ts'
import { hasWorkers } from '../../src/workers/former-workers.ts'
import { addConfigFlags, configSources } from '../config-flags.ts'
import { nodeLine } from '../views/node-line.ts'
import { runNode } from '../run-node.ts'
import { withStoredNodeId } from '../stored-node-id.ts'
import { withEtcdMember } from '../with-etcd-member.ts'
import { CONFIG_OPTION, defineCommand } from '../define-command.ts'
import { print, setExitCode } from '../io.ts'

export const startCommand = defineCommand({
  command: 'start',
  describe: 'Run one node',
  builder: (yargs, isHelpWanted) => addConfigFlags(yargs, isHelpWanted).option('config', CONFIG_OPTION),
  handler: async argv => {
    const sources = configSources(argv.config, argv)
    const loaded = await loadConfig(sources)
    const configOrigin = await originOf(sources, loaded.config)
    const { config } = await withStoredNodeId(loaded)
    const logger = createLogger(config.log)
    const shellToken = sources.env['GRAPEVINE_ADMIN__TOKEN']?.trim()
    if (shellToken !== undefined && shellToken !== config.admin.token)
      logger.warn(
        'GRAPEVINE_ADMIN__TOKEN is not a token of this node: a flag overrides it, or it comes from admin.env and the file has another',
        { event: 'admin.token-ignored' },
      )
    if (config.sessions.restartMarker !== undefined) await rm(config.sessions.restartMarker, { force: true })
    if (await discardsReplica(config.node.dataDir))
      for (const index of await workerIndices(config.node.dataDir))
        await setDiscardsReplica(workerConfig(config, index, '').node.dataDir, true)
    const run = (await hasWorkers(config)) ? (await import('../run-workers.ts')).runWorkers : runNode
    let hasListened = false as boolean
    const serve = (): Promise<number> =>
      run(
        config,
        { logger, configOrigin },
        {
          onListening: ({ nodeId, listeners, adminUrl }) => {
            hasListened = true
            print(nodeLine({ nodeId, listeners, adminUrl, pid: process.pid }))
          },
          onReady: () => print('ready'),
        },
      )
    const isVoter = votersOf(config.coordination.etcd).some(({ nodeId }) => nodeId === config.node.id)
    const workers = Array.from({ length: workerCount(config) }, (_, index) => workerConfig(config, index, ''))
    // Postpone the failover first, because loading the etcd supervisor takes time.
    if (isVoter) await Promise.all(workers.map(writeEarlyRestartNotice))
    try {
      setExitCode(await (isVoter ? withEtcdMember(config, logger, serve) : serve()))
    } catch (error) {
      // A single process withdraws its notice itself, unless its etcd member was refused.
      if (!hasListened && (isVoter || run !== runNode)) {
        const { withdrawRefusedStart } = await import('../../src/node/wiring/failed-start.ts')
        const ports = systemPorts(logger)
        await Promise.all(workers.map(worker => withdrawRefusedStart(worker, ports, error)))
      }
      throw error
    }
  },
})
