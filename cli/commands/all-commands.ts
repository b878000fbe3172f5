import type { Argv, CommandModule } from 'yargs'

/** All commands, including the internal ones, in the order of the help. */
const COMMANDS: Readonly<Record<string, () => Promise<object>>> = {
  dev: async () => (await import('./dev.ts')).devCommand,
  start: async () => (await import('./start.ts')).startCommand,
  status: async () => (await import('./admin/status.ts')).statusCommand,
  nodes: async () => (await import('./admin/nodes.ts')).nodesCommand,
  leader: async () => (await import('./admin/leader.ts')).leaderCommand,
  sessions: async () => (await import('./admin/sessions.ts')).sessionsCommand,
  history: async () => (await import('./admin/history.ts')).historyCommand,
  drain: async () => (await import('./admin/drain.ts')).drainCommand,
  rebalance: async () => (await import('./admin/rebalance.ts')).rebalanceCommand,
  mode: async () => (await import('./admin/mode.ts')).modeCommand,
  routes: async () => (await import('./admin/routes.ts')).routesCommand,
  explain: async () => (await import('./admin/explain.ts')).explainCommand,
  subscribers: async () => (await import('./admin/subscribers.ts')).subscribersCommand,
  trace: async () => (await import('./admin/trace.ts')).traceCommand,
  publish: async () => (await import('./admin/publish.ts')).publishCommand,
  retained: async () => (await import('./admin/retained.ts')).retainedCommand,
  queues: async () => (await import('./admin/queues.ts')).queuesCommand,
  connectors: async () => (await import('./admin/connectors.ts')).connectorsCommand,
  rules: async () => (await import('./admin/rules.ts')).rulesCommand,
  config: async () => (await import('./config.ts')).configCommand,
  users: async () => (await import('./admin/users.ts')).usersCommand,
  roles: async () => (await import('./admin/roles.ts')).rolesCommand,
  tenants: async () => (await import('./admin/tenants.ts')).tenantsCommand,
  passwd: async () => (await import('./passwd.ts')).passwdCommand,
  reload: async () => (await import('./admin/reload.ts')).reloadCommand,
  'log-level': async () => (await import('./admin/log-level.ts')).logLevelCommand,
  kick: async () => (await import('./admin/ban.ts')).kickCommand,
  ban: async () => (await import('./admin/ban.ts')).banCommand,
  backup: async () => (await import('./admin/backup.ts')).backupCommand,
  restore: async () => (await import('./data.ts')).restoreCommand,
  migrate: async () => (await import('./data.ts')).migrateCommand,
  etcd: async () => (await import('./etcd.ts')).etcdCommand,
  bench: async () => (await import('./bench.ts')).benchCommand,
  sim: async () => (await import('./sim.ts')).simCommand,
  'dev-node': async () => (await import('./dev-node.ts')).devNodeCommand,
}

/** Loads only the named command, so that it starts quickly. Any other name loads all commands, for the help and for aliases. */
export async function addCommands(yargs: Argv, name = ''): Promise<Argv> {
  const loaders = Object.hasOwn(COMMANDS, name) ? [COMMANDS[name]!] : Object.values(COMMANDS)
  for (const command of await Promise.all(loaders.map(load => load())))
    yargs.command(command as CommandModule)
  return yargs
}
