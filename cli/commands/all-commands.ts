import type { Argv, CommandModule } from 'yargs'

type Loader = () => Promise<object>

/** All commands, including the internal ones, under the headings and in the order of the help. */
const GROUPS: Readonly<Record<string, Readonly<Record<string, Loader>>>> = {
  'Run nodes': {
    dev: async () => (await import('./dev.ts')).devCommand,
    init: async () => (await import('./setup.ts')).initCommand,
    join: async () => (await import('./setup.ts')).joinCommand,
    start: async () => (await import('./start.ts')).startCommand,
    config: async () => (await import('./config.ts')).configCommand,
    etcd: async () => (await import('./etcd.ts')).etcdCommand,
    'dev-node': async () => (await import('./dev-node.ts')).devNodeCommand,
    'prepare-pod': async () => (await import('./prepare-pod.ts')).preparePodCommand,
  },
  'Operate the cluster': {
    status: async () => (await import('./admin/status.ts')).statusCommand,
    dashboard: async () => (await import('./admin/dashboard.ts')).dashboardCommand,
    nodes: async () => (await import('./admin/nodes.ts')).nodesCommand,
    leader: async () => (await import('./admin/leader.ts')).leaderCommand,
    mode: async () => (await import('./admin/mode.ts')).modeCommand,
    drain: async () => (await import('./admin/drain.ts')).drainCommand,
    rebalance: async () => (await import('./admin/rebalance.ts')).rebalanceCommand,
    reload: async () => (await import('./admin/reload.ts')).reloadCommand,
    'log-level': async () => (await import('./admin/log-level.ts')).logLevelCommand,
  },
  'Manage clients': {
    sessions: async () => (await import('./admin/sessions.ts')).sessionsCommand,
    history: async () => (await import('./admin/history.ts')).historyCommand,
    losses: async () => (await import('./admin/losses.ts')).lossesCommand,
    subscribers: async () => (await import('./admin/subscribers.ts')).subscribersCommand,
    kick: async () => (await import('./admin/ban.ts')).kickCommand,
    ban: async () => (await import('./admin/ban.ts')).banCommand,
  },
  'Follow messages': {
    publish: async () => (await import('./admin/publish.ts')).publishCommand,
    retained: async () => (await import('./admin/retained.ts')).retainedCommand,
    explain: async () => (await import('./admin/explain.ts')).explainCommand,
    routes: async () => (await import('./admin/routes.ts')).routesCommand,
    trace: async () => (await import('./admin/trace.ts')).traceCommand,
  },
  'Process messages': {
    queues: async () => (await import('./admin/queues.ts')).queuesCommand,
    rules: async () => (await import('./admin/rules.ts')).rulesCommand,
    connectors: async () => (await import('./admin/connectors.ts')).connectorsCommand,
  },
  'Control access': {
    users: async () => (await import('./admin/users.ts')).usersCommand,
    roles: async () => (await import('./admin/roles.ts')).rolesCommand,
    tenants: async () => (await import('./admin/tenants.ts')).tenantsCommand,
    passwd: async () => (await import('./passwd.ts')).passwdCommand,
  },
  'Back up and restore': {
    backup: async () => (await import('./admin/backup.ts')).backupCommand,
    restore: async () => (await import('./data.ts')).restoreCommand,
    migrate: async () => (await import('./data.ts')).migrateCommand,
  },
  Measure: {
    sim: async () => (await import('./sim.ts')).simCommand,
    bench: async () => (await import('./bench.ts')).benchCommand,
  },
}

const COMMANDS = new Map(Object.values(GROUPS).flatMap(group => Object.entries(group)))

/** Loads only the named command, so that it starts quickly. Any other name loads all commands, for the help and for aliases. */
export async function addCommands(yargs: Argv, name = ''): Promise<Argv> {
  const named = COMMANDS.get(name)
  for (const command of await loadAll(named ? [named] : [...COMMANDS.values()])) yargs.command(command)
  return yargs
}

/** Returns the commands that the help lists. Internal commands have no description. */
export function commandGroups() {
  return Promise.all(
    Object.entries(GROUPS).map(async ([heading, group]) => ({
      heading,
      commands: (await loadAll(Object.values(group))).flatMap(({ command, describe }) =>
        describe ? { name: String(command).replace(/ .*/, ''), description: describe } : [],
      ),
    })),
  )
}

function loadAll(loaders: readonly Loader[]): Promise<CommandModule[]> {
  return Promise.all(loaders.map(async load => (await load()) as CommandModule))
}
