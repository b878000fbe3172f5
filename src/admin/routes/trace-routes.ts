import type { RoutingControl } from '../../schemas/admin/routing-control.ts'
import type { TraceControl } from '../../../core/ports/tracing.ts'
import { isSharedFilter } from '../../../core/topic.ts'
import { errorBody, sendError } from '../route-schemas.ts'
import {
  tracePageSchema,
  tracePageView,
  tracePathSchema,
  traceQuerySchema,
  traceRequestSchema,
  traceStartedSchema,
} from './trace-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const UNKNOWN = errorBody('TRACE_UNKNOWN', 'this node has no such trace; it may have expired')

/** Adds the routes that trace live messages through the cluster. */
export function addTraceRoutes(
  api: AdminApi,
  routing: Pick<RoutingControl, 'filterFault'>,
  tracing: TraceControl,
): void {
  api.post(
    '/api/v1/traces',
    'Start tracing messages that match a filter, on all nodes',
    { body: traceRequestSchema, response: traceStartedSchema, statuses: [201], config: { isReadOnly: true } },
    ({ body }, reply) => {
      const fault = isSharedFilter(body.filter)
        ? 'must not begin with $share/'
        : routing.filterFault(body.filter)
      if (fault !== undefined) return sendError(reply, 'TOPIC_INVALID', `the filter ${fault}`)
      const name = tracing.start(body)
      return name === undefined
        ? sendError(reply, 'TRACES_TOO_MANY', 'too many traces are running; wait until one has ended')
        : reply.code(201).send({ nodeId: api.nodeId(), name })
    },
  )
  api.get(
    '/api/v1/traces/:name',
    'Read the spans of a trace that was started on this node',
    { params: tracePathSchema, query: traceQuerySchema, response: tracePageSchema },
    ({ params: { name }, query: { from } }, reply) => {
      const page = tracing.read(name, from)
      return page === undefined ? reply.code(404).send(UNKNOWN) : tracePageView(api.nodeId(), name, page)
    },
  )
  api.delete(
    '/api/v1/traces/:name',
    'Stop a trace',
    { params: tracePathSchema, response: traceStartedSchema, config: { isReadOnly: true } },
    ({ params: { name } }, reply) =>
      tracing.stop(name) ? { nodeId: api.nodeId(), name } : reply.code(404).send(UNKNOWN),
  )
}
