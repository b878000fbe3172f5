/** The cost of a receipt. */
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { receiptEvents } from '../../core/ports/operator/receipts.ts'
import { ownNode } from '../peers/grapevine.ts'
import { medians } from '../report/statistics.ts'
import { pairs } from './flow-scenario.ts'
import { compareNodes } from './interleaved.ts'
import type { RunContext, Scenario } from './scenario.ts'

function receiptCost(
  id: string,
  title: string,
  configure: (context: RunContext) => Promise<object>,
): Scenario {
  return {
    id,
    title,
    group: 'receipts',
    description:
      '10 pipelining publishers; 256 B at QoS 1; a receipt for every message, against a node without; interleaved',
    against: 'own',
    contestant: 'with receipts',
    metrics: [
      { key: 'added', title: 'added CPU time per message', unit: 'ns', better: 'lower' },
      { key: 'without', title: 'without receipts', unit: 'ns', better: 'lower' },
    ],
    async measure(context) {
      const config = await configure(context)
      const turns = await compareNodes(context, { ...pairs, qos: 1 }, {}, async scope => [
        await ownNode(scope, {}),
        await ownNode(scope, config, { id: 'receipts' }),
      ])
      const costs = turns.map(({ first, second }) => ({ added: second - first, without: first }))
      return { metrics: medians(costs), fault: turns.find(turn => turn.fault !== undefined)?.fault }
    },
  }
}

export const receiptScenarios: readonly Scenario[] = [
  receiptCost('receipts-listener', 'Receipts for a listener that does nothing', async ({ directory }) => {
    const file = join(directory, 'hooks.mjs')
    await writeFile(file, "export default { events: { 'message.acknowledged'() {} } }")
    return { hooks: { file } }
  }),
  receiptCost('receipts-webhook', 'Receipts for a webhook', async context => {
    const server = createServer((request, response) => request.resume().on('end', () => response.end()))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    context.own({ stop: () => server.close() })
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
    return { webhooks: [{ name: 'receipts', url, secret: 'only for this benchmark', events: receiptEvents }] }
  }),
]
