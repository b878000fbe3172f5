/** Serves the operations that src/schemas/admin declares. */
import type { Readable } from 'node:stream'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { ConnectorControl } from '../../core/ports/connectors.ts'
import type { BanControl } from '../../core/ports/operator/bans.ts'
import type { LossSource } from '../../core/ports/storage/loss-journal.ts'
import type { ClientHistorySource } from '../../core/ports/operator/client-history.ts'
import type { TopicSampling } from '../../core/ports/operator/topic-samples.ts'
import type { UserControl } from '../../core/ports/operator/users.ts'
import type { QueueControl } from '../../core/ports/queues.ts'
import type { RuleControl } from '../../core/ports/rules.ts'
import type { TraceControl } from '../../core/ports/tracing.ts'
import type { NodeControl } from '../schemas/admin/node-control.ts'
import type { NodeStatusSource } from '../schemas/admin/node-status.ts'
import {
  requiredFields,
  type Fields,
  type Operation,
  type ParsedInputOf,
  type Plain,
  type ViewOf,
} from '../schemas/admin/operation.ts'
import type { RoutingControl } from '../schemas/admin/routing-control.ts'
import { askMembersAs, type AskMembers } from './ask-members.ts'
import type { Caller } from './callers.ts'
import type { SendToMember } from './member-proxy.ts'
import { mergeWorkers } from './merge-workers.ts'
import { routeSchemaOf } from './route-schemas.ts'
import type { ManagedEtcdStatus } from '../schemas/admin/cluster.ts'
import type { Rebalancing } from '../schemas/admin/rebalance.ts'
import type { MessageControl } from '../schemas/admin/message-control.ts'

declare module 'fastify' {
  interface FastifyContextConfig {
    /** The least role that a token needs. Default: `operator`. */
    readonly role?: Operation['role']
    readonly operation?: Operation
  }
  interface FastifyRequest {
    /** Undefined for an unauthenticated request, which can reach only routes whose role is `none`. */
    caller: Caller | undefined
  }
}

/** The parts of a node that the routes query and control. */
export interface NodePorts {
  readonly source: NodeStatusSource
  readonly control: NodeControl
  readonly routing: RoutingControl
  readonly rebalancing: Rebalancing
  readonly bans: BanControl
  readonly history: ClientHistorySource
  readonly lossRecords: LossSource
  readonly messages: MessageControl
  readonly topics: TopicSampling
  readonly tracing: TraceControl
  readonly queues: QueueControl
  readonly connectors: ConnectorControl
  readonly rules?: RuleControl | undefined
  readonly users?: UserControl
  readonly etcdStatus?: () => Promise<ManagedEtcdStatus>
}

interface MemberRequest {
  /** Undefined only if the operation needs no token. */
  readonly caller: Caller | undefined
  /** For the status and headers. */
  readonly reply: FastifyReply
}

export interface ClusterRequest extends MemberRequest {
  readonly ask: AskMembers
}

/** The server adds `nodeId` unless the handler sets it, and drops the fields that the response schema lacks. */
export type Result<View> = View extends string
  ? Readable
  : View extends object
    ? Plain<Omit<View, 'nodeId'>, null | undefined>
    : unknown

/** Refuses a request by throwing an `AdminError`. */
export type Handler<Op extends Operation> = (
  input: ParsedInputOf<Op>,
  request: Op['scope'] extends 'member' ? MemberRequest : ClusterRequest,
) => Result<ViewOf<Op>> | Promise<Result<ViewOf<Op>>>

export class AdminApi {
  readonly server: FastifyInstance
  /** The operations that are served. */
  readonly operations: Operation[] = []
  readonly #source: NodeStatusSource
  readonly #send: SendToMember
  readonly #workers: readonly string[]
  #nodeId: string | undefined

  /** `workers` is empty unless this member is the first worker of a node. */
  constructor(
    server: FastifyInstance,
    source: NodeStatusSource,
    send: SendToMember,
    workers: readonly string[],
  ) {
    this.server = server
    this.#source = source
    this.#send = send
    this.#workers = workers
  }

  get nodeId(): string {
    // Cached, because the status describes every member, and a request to all members reads the id for each of them.
    return (this.#nodeId ??= this.#source.clusterStatus().nodeId)
  }

  /** Serves each operation with the handler of the same name. */
  serve<Ops extends Record<string, Operation>>(
    operations: Ops,
    handlers: NoInfer<{ [Name in keyof Ops]: Handler<Ops[Name]> }>,
  ): void {
    for (const [name, operation] of Object.entries(operations)) {
      const { method, path, role, bodyBytesMax } = operation
      this.operations.push(operation)
      this.server.route({
        method,
        url: path,
        schema: routeSchemaOf(operation),
        config: { role, operation },
        ...(bodyBytesMax !== undefined && { bodyLimit: bodyBytesMax }),
        // A node that is only probed never loads the schema compiler.
        ...(role === 'none' && { serializerCompiler: () => JSON.stringify }),
        handler: (_request, reply) => this.#respond(operation, handlers[name] as Handler<Operation>, reply),
      })
    }
  }

  async #respond(operation: Operation, handler: Handler<Operation>, reply: FastifyReply): Promise<unknown> {
    const { caller } = reply.request
    const input = inputOf(operation, reply.request)
    const ask = askMembersAs(caller, this.#send, this.#source)
    const isMerged = operation.scope === 'node' && this.#workers.length > 1 && caller?.isWorker !== true
    void reply.code(operation.statuses?.[0] ?? 200)
    const merged = isMerged ? await mergeWorkers(operation, input, this.#workers, ask, reply) : undefined
    const result = merged ?? (await handler(input, { caller, reply, ask }))
    const hasNodeId = requiredFields(operation).includes('nodeId')
    return hasNodeId ? { nodeId: this.nodeId, ...(result as object) } : result
  }
}

/** Takes only the parts of a request that the operation's schemas have validated. */
export function inputOf({ query, body }: Operation, request: FastifyRequest): Fields {
  return {
    ...(query && (request.query as Fields)),
    ...(body && (request.body as Fields)),
    ...(request.params as Fields),
  }
}
