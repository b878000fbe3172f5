import { join, resolve } from 'node:path'
import type { Options } from 'yargs'
import { loadConfig } from '../../src/config/load-config.ts'
import { createLogger } from '../../src/observability/logger.ts'
import { addConfigFlags, configFlags } from '../config-flags.ts'
import { devPresets, planNodes, planRegions, shortFlags } from '../dev/dev-plan.ts'
import { claimDevRoot, lockDevRoot } from '../dev/dev-root.ts'
import { checkPortsFree } from '../dev/port-check.ts'
import { runMesh } from '../dev/run-mesh.ts'
import { defineCommand, TEXT, toggle } from '../define-command.ts'
import { UsageError } from '../errors.ts'
import { io, setExitCode } from '../io.ts'
import { wholeNumber } from '../admin/admin-options.ts'

const NODES_MAX = 64
const REGIONS_MAX = 8

const SHORT_OPTIONS: Record<string, Options> = {
  port: {
    ...TEXT,
    describe: 'MQTT port of node-0; the other nodes use the following ports',
    defaultDescription: '1883',
  },
  'admin-port': {
    ...TEXT,
    describe: 'admin HTTP port of node-0; the other nodes use the following ports',
    defaultDescription: '8080',
  },
  coordination: {
    ...TEXT,
    describe:
      'coordination store: embedded (all nodes in one process, unless they have workers) or etcd (one process per node)',
    defaultDescription: 'embedded',
  },
  etcd: { ...TEXT, describe: 'URLs of a running etcd (default: start a private etcd from PATH)' },
  workers: { ...TEXT, describe: 'worker processes per node, or auto', defaultDescription: '1' },
  'data-dir': { ...TEXT, describe: 'data directory', defaultDescription: '.grapevine/dev/<embedded|etcd>' },
}

export const devCommand = defineCommand({
  command: 'dev',
  describe: 'Run a development cluster on this machine',
  builder: yargs => {
    yargs.options(SHORT_OPTIONS)
    const presets = Object.entries(devPresets).map(([key, value]) => `  --${key} ${String(value)}`)
    return addConfigFlags(yargs)
      .epilogue(['These have other defaults here:', ...presets].join('\n'))
      .example('$0 dev --nodes 5 --fresh', 'Five nodes without earlier data')
      .example('$0 dev --coordination etcd', 'Three processes with replication and failover')
      .option('nodes', { ...TEXT, default: '3', defaultDescription: '3', describe: 'number of nodes' })
      .option('regions', {
        ...TEXT,
        default: '1',
        defaultDescription: '1',
        describe: 'number of linked clusters, each with --nodes nodes',
      })
      .option('fresh', toggle('delete the data of earlier runs'))
  },
  handler: async argv => {
    const count = wholeNumber('nodes', argv.nodes, 1, NODES_MAX)
    const regions = wholeNumber('regions', argv.regions, 1, REGIONS_MAX)
    const { flags, flagNames } = devFlags({ ...argv })
    const { config, origins } = await loadConfig({ env: io().env, flags, flagNames, presets: devPresets })
    const { store } = config.coordination
    if (!config.admin.enabled)
      throw new UsageError(
        'dev needs admin.enabled, because it asks the admin ports whether the mesh is ready',
      )
    if (regions > 1 && !config.mqtt.enabled)
      throw new UsageError('--regions needs mqtt.enabled, because the links use the plain MQTT ports')
    if (regions > 1 && !config.mqtt.port)
      throw new UsageError(
        '--regions needs a fixed --port, because each link names the ports of the other region',
      )
    // The ports in stored cluster links depend on the region and node counts, so each layout has its own directory.
    const defaultDir = join('.grapevine', 'dev', regions === 1 ? store : `${store}-${regions}x${count}`)
    const dataDir = origins.get('node.dataDir') === 'default' ? defaultDir : config.node.dataDir
    const configs = planNodes(config, count * regions, dataDir)
    const root = resolve(dataDir)
    const lock = await lockDevRoot(root)
    try {
      await checkPortsFree(configs)
      await claimDevRoot(root, store, argv.fresh)
      const privateEtcd = store === 'etcd' && origins.get('coordination.etcd.endpoints') === 'default'
      const clusters = regions === 1 ? [{ configs, root }] : planRegions(configs, regions, root)
      setExitCode(await runMesh(clusters, { privateEtcd, logger: createLogger(config.log) }))
    } finally {
      await lock.release()
    }
  },
})

function devFlags(argv: Readonly<Record<string, unknown>>) {
  if (argv['node.id'] !== undefined)
    throw new UsageError('dev names its nodes node-0, node-1 …; --node.id is for start')
  const flags = configFlags(argv)
  const flagNames = new Map<string, string>()
  for (const [name, path] of shortFlags) {
    const value = argv[name]
    if (typeof value !== 'string') continue
    flags[path] = value
    flagNames.set(path, `--${name}`)
  }
  if (flags['coordination.etcd.endpoints'] !== undefined) flags['coordination.store'] ??= 'etcd'
  if (flags['coordination.etcd.endpoints'] !== undefined && flags['coordination.store'] === 'embedded') {
    throw new UsageError('--etcd needs --coordination etcd; leave one of them out')
  }
  return { flags, flagNames }
}
