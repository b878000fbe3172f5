import { addAdminOptions, adminClient, wholeNumber } from '../../admin/admin-options.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { LIMIT_MAX, PAGE_MAX } from '../../admin/listing.ts'
import { routingOps, type RoutesView } from '../../../src/schemas/admin/routing.ts'
import { GrapevineError } from '../../../core/errors.ts'
import { UsageError } from '../../errors.ts'
import { renderHolders, renderRoutes } from '../../views/routes-view.ts'
import { isTooLongForQuery } from './explain.ts'
import { defineCommand, TEXT, type ArgumentsOf } from '../../define-command.ts'
import { printResult } from '../../io.ts'

type RoutesArguments = ArgumentsOf<typeof routesCommand>

export const routesCommand = defineCommand({
  command: 'routes [filter]',
  describe: 'Show the routing table of a node, or the nodes that subscribe to a filter',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('filter', {
        type: 'string',
        describe: 'a topic filter; put it after -- if it begins with a dash',
      })
      .option('node', { ...TEXT, describe: 'only filters of this node' })
      .option('limit', { ...TEXT, default: '100', describe: 'maximum number of filters' })
      .option('offset', { ...TEXT, default: '0', describe: 'number of filters to skip' }),
  handler: async (argv): Promise<void> => {
    const client = adminClient(argv)
    const { filter } = argv
    if (filter !== undefined) {
      if (isTooLongForQuery(filter)) throw new UsageError('the filter is too long for the admin API')
      const view = await client.call(routingOps.holders, { filter })
      const holders = view.holders.filter(({ nodeId }) => argv.node === undefined || nodeId === argv.node)
      return printResult(argv, { ...view, holders }, renderHolders)
    }
    printResult(argv, await list(client, argv), renderRoutes)
  },
})

/** Fetches up to `--limit` wildcard and shared filters, page by page. Throws NODE_UNKNOWN for an unknown `--node`. */
async function list(client: AdminClient, { node, ...argv }: RoutesArguments): Promise<RoutesView> {
  const limit = wholeNumber('limit', argv.limit, 1, LIMIT_MAX)
  const offset = wholeNumber('offset', argv.offset, 0, Number.MAX_SAFE_INTEGER)
  const patterns: RoutesView['patterns']['list'] = []
  for (;;) {
    const wanted = Math.min(PAGE_MAX, limit - patterns.length)
    const page = await client.call(routingOps.routes, {
      node,
      offset: offset + patterns.length,
      limit: wanted,
    })
    if (node !== undefined && !page.nodes.some(({ nodeId }) => nodeId === node)) {
      const known = page.nodes.map(({ nodeId }) => nodeId).join(', ')
      throw new GrapevineError('NODE_UNKNOWN', `unknown node ${node}; known nodes are ${known}`)
    }
    patterns.push(...page.patterns.list)
    if (page.patterns.list.length < wanted || patterns.length >= limit) {
      const nodes = page.nodes.filter(({ nodeId }) => node === undefined || nodeId === node)
      return { ...page, nodes, patterns: { ...page.patterns, offset, list: patterns } }
    }
  }
}
