import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { fetchHealth } from '../../admin/fetch-health.ts'
import { UsageError } from '../../errors.ts'
import { renderNodes } from '../../views/members-view.ts'
import { printResult } from '../../io.ts'
import { defineCommand, toggle } from '../../define-command.ts'
import { clusterOps } from '../../../src/schemas/admin/cluster.ts'
import { recoveryOps } from '../../../src/schemas/admin/recovery.ts'

export const nodesCommand = defineCommand({
  command: 'nodes [action] [node]',
  describe: 'List the members of the cluster, or forget a node that is permanently lost',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('action', {
        type: 'string',
        describe:
          'forget: make all members discard the messages kept for a permanently lost node; fence: declare that the processes which the members have replaced are no longer running',
      })
      .positional('node', { type: 'string', describe: 'the node to forget' })
      .option(
        'force',
        toggle('forget the node even if it has an in-sync replica; its sessions are then lost'),
      ),
  handler: async argv => {
    const client = adminClient(argv)
    const { action, node, force } = argv
    if (action === undefined) {
      const [view, health] = await Promise.all([client.call(clusterOps.nodes), fetchHealth(client)])
      const loads = new Map(health.nodes.map(({ nodeId, ...load }) => [nodeId, load]))
      const nodes = view.nodes.map(member =>
        member.promotedReplica === undefined
          ? { ...member, load: loads.get(member.nodeId) ?? member.load }
          : member,
      )
      printResult(argv, { ...view, nodes, warnings: health.warnings }, renderNodes)
    } else if (action === 'forget' && node !== undefined) {
      const answer = await client.call(clusterOps.forgetNode, { nodeId: node, force: force || undefined })
      printResult(argv, answer, () =>
        answer.hadNothing === true
          ? `nothing is kept for ${answer.forgotten}: its sessions have migrated to other nodes, or it was already forgotten. It is no longer reported as down`
          : `${answer.forgotten} is forgotten: messages are no longer kept for it, and those not yet delivered to its sessions are lost`,
      )
    } else if (action === 'fence' && node === undefined) {
      const answer = await client.call(recoveryOps.fence)
      const nodes = [...new Set(answer.fenced.map(({ nodeId }) => nodeId))].join(', ')
      printResult(argv, answer, () =>
        nodes === ''
          ? 'no member has an earlier process to fence'
          : `fenced the earlier processes of ${nodes}; their sessions can be resumed`,
      )
    } else {
      throw new UsageError('expected "nodes" or "nodes forget NODE" or "nodes fence"')
    }
  },
})
