import { traceOps } from '../../schemas/admin/traces.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { refuse } from '../admin-error.ts'
import { checkUnsharedFilter } from './topic-routes.ts'

const UNKNOWN = ['TRACE_UNKNOWN', 'this node has no such trace; it may have expired'] as const

export function addTraceRoutes(api: AdminApi, { routing, tracing }: NodePorts): void {
  api.serve(traceOps, {
    start(trace) {
      if (trace.filter !== undefined) checkUnsharedFilter(routing, trace.filter)
      else if (trace.clientId === undefined) refuse('BAD_REQUEST', 'give filter, clientId or both')
      const name = tracing.start(trace)
      if (name === undefined)
        refuse('TRACES_TOO_MANY', 'too many traces are running; wait until one has ended')
      return { name }
    },
    read({ name, from }) {
      const page = tracing.read(name, from) ?? refuse(...UNKNOWN)
      const spans = page.spans.map(span => ({ ...span, complete: span.isComplete }))
      return { ...page, name, spans, over: page.isOver }
    },
    stop: ({ name }) => (tracing.stop(name) ? { name } : refuse(...UNKNOWN)),
  })
}
