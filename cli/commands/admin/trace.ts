import { traceOps, type TraceSpanView } from '../../../src/schemas/admin/traces.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient, quantity, wholeNumber } from '../../admin/admin-options.ts'
import { say, UsageError } from '../../errors.ts'
import { printableName } from '../../views/table.ts'
import { renderTrace } from '../../views/trace-view.ts'
import { counted } from '../../../core/plural.ts'
import { defineCommand, TEXT } from '../../define-command.ts'
import { print } from '../../io.ts'
import { interruptibly, sleep } from '../../waiting.ts'

const SECONDS_MAX = 600
const COUNT_MAX = 1000
const POLL_INTERVAL_MS = 200
/** A message's trace is considered complete after this long without a new span, provided that its `publish` span has arrived. */
const QUIET_MS = 600

export const traceCommand = defineCommand({
  command: 'trace [filter]',
  describe: 'Trace live messages from publisher to subscribers, with the time of each hop',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('filter', {
        type: 'string',
        describe: 'a topic, or a filter; put it after -- if it begins with a dash',
      })
      .option('seconds', {
        ...TEXT,
        default: '10',
        describe: 'duration of the trace, in seconds or with a unit such as 2m',
      })
      .option('count', { ...TEXT, default: '10', describe: 'maximum number of messages' }),
  handler: async argv => {
    const client = adminClient(argv)
    const { filter } = argv
    if (filter === undefined)
      throw new UsageError('a topic filter is required; example: grapevine trace "site/7/#"')
    if (filter.startsWith('$share/'))
      throw new UsageError(
        'a trace takes a filter without $share/<group>/, and shows shared subscriptions as well',
      )
    const seconds = quantity('seconds', argv.seconds, 'seconds', 1, SECONDS_MAX)
    const count = wholeNumber('count', argv.count, 1, COUNT_MAX)
    await follow(client, { filter, seconds, count }, argv.json)
  },
})

/**
 * Collects traces until the time is up, `count` are complete, or Ctrl-C. Prints each trace when it is complete, and the incomplete ones
 * when the time is up or on Ctrl-C. With `json`, prints one document at the end instead.
 */
async function follow(
  client: AdminClient,
  request: { readonly filter: string; readonly seconds: number; readonly count: number },
  json: boolean,
): Promise<void> {
  const { name, nodeId } = await client.call(traceOps.start, request)
  say(
    `tracing up to ${counted(request.count, 'message')} on ${printableName(request.filter)} for ${request.seconds} s`,
  )
  const gathered = new Map<
    string,
    { readonly spans: TraceSpanView[]; lastSpanAtMs: number; isShown: boolean }
  >()
  const show = (isEnd: boolean): number => {
    let settled = 0
    for (const trace of gathered.values()) {
      const isQuiet = performance.now() - trace.lastSpanAtMs >= QUIET_MS
      const hasRoot = trace.spans.some(span => span.name === 'publish')
      if (!isEnd && !(isQuiet && hasRoot)) continue
      settled++
      if (!trace.isShown && !json) print(`${renderTrace(trace.spans)}\n`)
      trace.isShown = true
    }
    return settled
  }
  let from = 0
  let dropped = 0
  await interruptibly(async interrupt => {
    for (;;) {
      const page = await client.call(traceOps.read, { name, from })
      from = page.next
      dropped = page.dropped
      for (const span of page.spans) {
        const trace = gathered.getOrInsert(span.traceId, { spans: [], lastSpanAtMs: 0, isShown: false })
        trace.spans.push(span)
        trace.lastSpanAtMs = performance.now()
      }
      const isEnd = page.over || interrupt.aborted
      if (show(isEnd) >= request.count || isEnd) break
      await sleep(POLL_INTERVAL_MS, interrupt)
    }
    await client.call(traceOps.stop, { name })
  })
  if (gathered.size === 0) say('no matching message was published during the trace')
  if (dropped > 0) say(`${counted(dropped, 'span was', 'spans were')} dropped because there were too many`)
  const traces = [...gathered].map(([traceId, { spans }]) => ({ traceId, spans }))
  if (json) print(JSON.stringify({ nodeId, filter: request.filter, traces, dropped }, null, 2))
}
