import type { FastifyInstance, FastifyReply, FastifyRequest, RouteOptions } from 'fastify'
import type { z } from 'zod'
import type { ClusterStatus, NodeStatusSource } from '../../core/ports/operator/node-status.ts'
import type { AskMember } from './member-proxy.ts'
import { jsonSchema, responseSchemas } from './route-schemas.ts'

type Handler<Params, Query, Body> = (
  request: FastifyRequest<{ Params: Params; Querystring: Query; Body: Body }>,
  reply: FastifyReply,
) => unknown

/** The schemas validate and document a route, and give its handler the types of the request. */
interface RouteSpec<Params, Query, Body> extends Pick<RouteOptions, 'config' | 'bodyLimit' | 'errorHandler'> {
  readonly params?: z.ZodType<Params>
  readonly query?: z.ZodType<Query>
  readonly body?: z.ZodType<Body>
  readonly response: z.ZodType
  /** The HTTP statuses with which `response` is sent. Default: 200. */
  readonly statuses?: readonly number[]
  readonly preHandler?: Handler<Params, Query, Body>
}

type AddRoute = <Params, Query, Body>(
  url: string,
  summary: string,
  spec: RouteSpec<Params, Query, Body>,
  handler: Handler<Params, Query, Body>,
) => void

/** Adds documented routes to a node's admin server, and gives their handlers access to the cluster. */
export interface AdminApi extends Record<'get' | 'post' | 'put' | 'patch' | 'delete', AddRoute> {
  readonly server: FastifyInstance
  readonly askMember: AskMember
  nodeId(): string
  clusterStatus(): ClusterStatus
}

export function adminApi(server: FastifyInstance, source: NodeStatusSource, askMember: AskMember): AdminApi {
  function addRoute(method: string): AddRoute {
    return (url, summary, { params, query, body, response, statuses = [200], ...options }, handler) => {
      const schema = {
        summary,
        ...(params && { params: jsonSchema(params) }),
        ...(query && { querystring: jsonSchema(query) }),
        ...(body && { body: jsonSchema(body) }),
        response: responseSchemas(Object.fromEntries(statuses.map(status => [status, response]))),
      }
      server.route({ ...options, method, url, schema, handler } as RouteOptions)
    }
  }
  return {
    server,
    askMember,
    nodeId: () => source.clusterStatus().nodeId,
    clusterStatus: () => source.clusterStatus(),
    get: addRoute('GET'),
    post: addRoute('POST'),
    put: addRoute('PUT'),
    patch: addRoute('PATCH'),
    delete: addRoute('DELETE'),
  }
}
