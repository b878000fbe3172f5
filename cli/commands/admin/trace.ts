import { traceOps, type TracePageView, type TraceSpanView } from '../../../src/schemas/admin/traces.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient, quantity, wholeNumber } from '../../admin/admin-options.ts'
import { say, UsageError } from '../../errors.ts'
import { printableName } from '../../views/table.ts'
import { renderTrace } from '../../views/trace-view.ts'
import type { TraceRequest } from '../../../core/ports/tracing.ts'
import { counted } from '../../../core/plural.ts'
import { defineCommand, TEXT } from '../../define-command.ts'
import { print } from '../../io.ts'
import { interruptibly, sleep } from '../../waiting.ts'

const SECONDS_MAX = 600
const COUNT_MAX = 1000
const POLL_INTERVAL_MS = 200
/** A message's trace is considered complete after this long without a new span, unless its `publish` span is still to come. */
const QUIET_MS = 600

export const traceCommand = defineCommand({
  command: 'trace [filter]',
  describe:
    'Trace live messages from publisher to subscribers, with the time of each hop and the outcome for each recipient',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('filter', {
        type: 'string',
        describe: 'a topic, or a filter; put it after -- if it begins with a dash',
      })
      .option('client', {
        ...TEXT,
        describe: 'only the messages that this client id publishes or should receive',
      })
      .option('seconds', {
        ...TEXT,
        default: '10',
        describe: 'duration of the trace, in seconds or with a unit such as 2m',
      })
      .option('count', { ...TEXT, default: '10', describe: 'end the trace after this many messages' }),
  handler: async argv => {
    const client = adminClient(argv)
    const { filter, client: clientId } = argv
    if (filter === undefined && clientId === undefined)
      throw new UsageError('a topic filter or --client is required; example: grapevine trace "site/7/#"')
    if (filter?.startsWith('$share/') === true)
      throw new UsageError(
        'a trace takes a filter without $share/<group>/, and shows shared subscriptions as well',
      )
    const seconds = quantity('seconds', argv.seconds, 'seconds', 1, SECONDS_MAX)
    const count = wholeNumber('count', argv.count, 1, COUNT_MAX)
    await follow(client, { filter, clientId, seconds, count }, argv.json)
  },
})

/**
 * Collects traces until the time is up, `count` are complete, or Ctrl-C. Prints each trace when it is complete, again with any later
 * outcomes, and the incomplete ones at the end. With `json`, prints one document at the end instead.
 */
async function follow(client: AdminClient, request: TraceRequest, json: boolean): Promise<void> {
  const { name, nodeId } = await client.call(traceOps.start, request)
  const { filter, clientId } = request
  const subject =
    (filter === undefined ? '' : ` on ${printableName(filter)}`) +
    (clientId === undefined ? '' : ` from or to ${printableName(clientId)}`)
  say(`tracing up to ${counted(request.count, 'message')}${subject} for ${request.seconds} s`)
  const gathered = new Map<
    string,
    { readonly spans: TraceSpanView[]; lastSpanAtMs: number; shownCount: number }
  >()
  const show = (isEnd: boolean): number => {
    let settled = 0
    for (const trace of gathered.values()) {
      const isQuiet = performance.now() - trace.lastSpanAtMs >= QUIET_MS
      const hasRoot = trace.spans.some(span => span.parentSpanId === null)
      if (!isEnd && !(isQuiet && hasRoot)) continue
      settled++
      if (trace.shownCount < trace.spans.length && !json)
        print(`${renderTrace(trace.spans, trace.shownCount)}\n`)
      trace.shownCount = trace.spans.length
    }
    return settled
  }
  let from = 0
  let last: TracePageView | undefined
  await interruptibly(async interrupt => {
    for (;;) {
      const page = await client.call(traceOps.read, { name, from })
      from = page.next
      last = page
      for (const span of page.spans) {
        const trace = gathered.getOrInsert(span.traceId, { spans: [], lastSpanAtMs: 0, shownCount: 0 })
        trace.spans.push(span)
        trace.lastSpanAtMs = performance.now()
      }
      const isEnd = page.over || interrupt.aborted
      if (show(isEnd) >= request.count || isEnd) break
      await sleep(POLL_INTERVAL_MS, interrupt)
    }
    await client.call(traceOps.stop, { name })
  })
  const { dropped = 0, unresponsive = [], outdated = [] } = last ?? {}
  if (unresponsive.length > 0) say(`the trace did not reach ${unresponsive.join(', ')}`)
  if (outdated.length > 0) say(`the trace is incomplete for the older release on ${outdated.join(', ')}`)
  if (gathered.size === 0) say('no matching message was published during the trace')
  if (gathered.size >= request.count)
    say(`the trace reached --count ${request.count}, so later messages and outcomes are not shown`)
  if (dropped > 0) say(`${counted(dropped, 'span was', 'spans were')} dropped because there were too many`)
  const traces = [...gathered].map(([traceId, { spans }]) => ({ traceId, spans }))
  if (json)
    print(JSON.stringify({ nodeId, filter, clientId, traces, dropped, unresponsive, outdated }, null, 2))
}
