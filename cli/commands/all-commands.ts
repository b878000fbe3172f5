import type { Argv } from 'yargs'
import { backupCommand } from './admin/backup.ts'
import { banCommand, kickCommand } from './admin/ban.ts'
import { benchCommand } from './bench.ts'
import { configCommand } from './config.ts'
import { migrateCommand, restoreCommand } from './data.ts'
import { devCommand } from './dev.ts'
import { devNodeCommand } from './dev-node.ts'
import { drainCommand } from './admin/drain.ts'
import { etcdCommand } from './etcd.ts'
import { explainCommand } from './admin/explain.ts'
import { leaderCommand } from './admin/leader.ts'
import { logLevelCommand } from './admin/log-level.ts'
import { modeCommand } from './admin/mode.ts'
import { nodesCommand } from './admin/nodes.ts'
import { passwdCommand } from './passwd.ts'
import { publishCommand } from './admin/publish.ts'
import { connectorsCommand } from './admin/connectors.ts'
import { rulesCommand } from './admin/rules.ts'
import { queuesCommand } from './admin/queues.ts'
import { rebalanceCommand } from './admin/rebalance.ts'
import { reloadCommand } from './admin/reload.ts'
import { retainedCommand } from './admin/retained.ts'
import { routesCommand } from './admin/routes.ts'
import { sessionsCommand } from './admin/sessions.ts'
import { simCommand } from './sim.ts'
import { startCommand } from './start.ts'
import { historyCommand } from './admin/history.ts'
import { subscribersCommand } from './admin/subscribers.ts'
import { traceCommand } from './admin/trace.ts'
import { statusCommand } from './admin/status.ts'
import { rolesCommand } from './admin/roles.ts'
import { usersCommand } from './admin/users.ts'
import { tenantsCommand } from './admin/tenants.ts'

/** Registers all commands, including the internal ones. */
export function addCommands<T>(yargs: Argv<T>): Argv<T> {
  return yargs
    .command(devCommand)
    .command(startCommand)
    .command(statusCommand)
    .command(nodesCommand)
    .command(leaderCommand)
    .command(sessionsCommand)
    .command(historyCommand)
    .command(drainCommand)
    .command(rebalanceCommand)
    .command(modeCommand)
    .command(routesCommand)
    .command(explainCommand)
    .command(subscribersCommand)
    .command(traceCommand)
    .command(publishCommand)
    .command(retainedCommand)
    .command(queuesCommand)
    .command(connectorsCommand)
    .command(rulesCommand)
    .command(configCommand)
    .command(usersCommand)
    .command(rolesCommand)
    .command(tenantsCommand)
    .command(passwdCommand)
    .command(reloadCommand)
    .command(logLevelCommand)
    .command(kickCommand)
    .command(banCommand)
    .command(backupCommand)
    .command(restoreCommand)
    .command(migrateCommand)
    .command(etcdCommand)
    .command(benchCommand)
    .command(simCommand)
    .command(devNodeCommand)
}
