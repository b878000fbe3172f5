import type { FastifyInstance } from 'fastify'
import type { RoutingControl } from '../../../core/ports/operator/routing-control.ts'
import type { TraceControl } from '../../../core/ports/tracing.ts'
import { isSharedFilter } from '../../../core/topic.ts'
import { errorBody, routeSpec, sendError } from '../route-schemas.ts'
import {
  tracePageSchema,
  tracePageView,
  tracePathSchema,
  traceQuerySchema,
  traceRequestSchema,
  traceStartedSchema,
  type TraceQuery,
  type TraceStart,
} from './trace-schemas.ts'

interface TraceName {
  readonly name: string
}

const UNKNOWN = errorBody('TRACE_UNKNOWN', 'this node has no such trace; it may have expired')

/** Adds the routes that trace live messages through the cluster. */
export function addTraceRoutes(
  app: FastifyInstance,
  nodeId: () => string,
  routing: Pick<RoutingControl, 'filterFault'>,
  tracing: TraceControl,
): void {
  app.post<{ Body: TraceStart }>(
    '/api/v1/traces',
    {
      config: { isReadOnly: true },
      ...routeSpec(
        'Start tracing messages that match a filter, on all nodes',
        { 201: traceStartedSchema },
        { body: traceRequestSchema },
      ),
    },
    ({ body }, reply) => {
      const fault = isSharedFilter(body.filter)
        ? 'must not begin with $share/'
        : routing.filterFault(body.filter)
      if (fault !== undefined) return sendError(reply, 'TOPIC_INVALID', `the filter ${fault}`)
      const name = tracing.start(body)
      return name === undefined
        ? sendError(reply, 'TRACES_TOO_MANY', 'too many traces are running; wait until one has ended')
        : reply.code(201).send({ nodeId: nodeId(), name })
    },
  )
  app.get<{ Params: TraceName; Querystring: TraceQuery }>(
    '/api/v1/traces/:name',
    routeSpec(
      'Read the spans of a trace that was started on this node',
      { 200: tracePageSchema },
      { params: tracePathSchema, querystring: traceQuerySchema },
    ),
    ({ params: { name }, query: { from } }, reply) => {
      const page = tracing.read(name, from)
      return page === undefined ? reply.code(404).send(UNKNOWN) : tracePageView(nodeId(), name, page)
    },
  )
  app.delete<{ Params: TraceName }>(
    '/api/v1/traces/:name',
    {
      config: { isReadOnly: true },
      ...routeSpec('Stop a trace', { 200: traceStartedSchema }, { params: tracePathSchema }),
    },
    ({ params: { name } }, reply) =>
      tracing.stop(name) ? { nodeId: nodeId(), name } : reply.code(404).send(UNKNOWN),
  )
}
