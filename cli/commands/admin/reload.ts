import { counted } from '../../../core/plural.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { say } from '../../errors.ts'
import { defineCommand, toggle } from '../../define-command.ts'
import { print } from '../../io.ts'
import type { NodesView } from '../../../src/schemas/admin/cluster.ts'
import { nodeSettingOps, type ReloadedView } from '../../../src/schemas/admin/node-settings.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { collect, fetchAdminNodes, reach, reportFailure } from '../../admin/member-clients.ts'

export const reloadCommand = defineCommand({
  command: 'reload',
  describe:
    'Reload the limits, log level, admin tokens, users, ACLs and certificates of a node; only clients that lose access are disconnected',
  builder: yargs =>
    addAdminOptions(yargs).option('all', toggle('reload on every node; each reads its own files')),
  handler: async argv => {
    const client = adminClient(argv)
    const done = await collect(argv.all ? await reloadAll(client) : [client.call(nodeSettingOps.reload)])
    if (argv.json) print(JSON.stringify(argv.all ? done : done[0], null, 2))
    else {
      for (const { nodeId, disconnected, applied = [], needsRestart = [], warnings = [] } of done) {
        const verb = disconnected === 1 ? 'was' : 'were'
        print(
          `${nodeId} reloaded its users, ACLs and certificates; ${counted(disconnected, 'client')} lost access and ${verb} disconnected`,
        )
        if (applied.length > 0) print(`${nodeId} applied ${applied.join(', ')}`)
        if (needsRestart.length > 0) print(`${nodeId} needs a restart for ${needsRestart.join(', ')}`)
        for (const warning of warnings) print(`${nodeId}: ${warning}`)
      }
      const without = done.filter(({ applied }) => applied === undefined).map(({ nodeId }) => nodeId)
      if (without.length > 0)
        say(`the configuration file is not reloaded on ${without.join(', ')}: there is none`)
    }
    for (const worker of done.flatMap(({ unresponsive = [] }) => unresponsive))
      reportFailure(`${worker} did not confirm the reload; check its log, and run the command again`)
  },
})

/** Reloads the node at `--admin` last: it authenticates the requests to the others, and its reload may revoke this command's token. */
async function reloadAll(client: AdminClient): Promise<Promise<ReloadedView>[]> {
  const nodes = await fetchAdminNodes(client)
  const others = new Map(nodes.filter(({ self }) => !self).map(node => [node, reloadNode(client, node)]))
  await Promise.allSettled(others.values())
  return nodes.map(node => others.get(node) ?? client.call(nodeSettingOps.reload))
}

/** Checks the responder's id, since a loopback admin URL may reach the wrong node. */
async function reloadNode(client: AdminClient, node: NodesView['nodes'][number]): Promise<ReloadedView> {
  const reloaded = await (await reach(client, node)).call(nodeSettingOps.reload)
  if (reloaded.nodeId === node.nodeId) return reloaded
  throw new Error(
    `${node.nodeId} was not reloaded, because ${node.adminUrl} leads to ${reloaded.nodeId}; run grapevine reload on its machine`,
  )
}
