import { setTimeout as delay } from 'node:timers/promises'
import type { QueueControl, QueueDeclaration } from '../../../core/ports/queues.ts'
import { totals } from '../../schemas/admin/common-schemas.ts'
import { queueOps, queueUpdateSchema, type QueueView } from '../../schemas/admin/queues.ts'
import { queueSchema } from '../../schemas/queue-schema.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { refuse, refuseIssues } from '../admin-error.ts'
import type { AskMembers } from '../ask-members.ts'
import { purgeQueue } from './queue-purge.ts'
import {
  causesShownTo,
  isComplete,
  messageViewOf,
  overflowOf,
  shownTo,
  sumOf,
  unreportedPartitions,
  viewOf,
} from './queue-views.ts'

const ROUTED_TIMEOUT_MS = 5000
const POLL_MS = 50
const PEEK_MAX = 50

const UPDATE_REFUSALS = {
  invalid: 'BAD_REQUEST',
  fixed: 'QUEUE_OPTION_FIXED',
} as const

const REFUSALS = {
  exists: [
    'QUEUE_EXISTS',
    'a queue of that name exists; change it with grapevine queues update, or delete it first',
  ],
  full: ['QUEUES_MAX', 'there are too many queues; delete some first'],
  'no-tenant': [
    'TENANT_UNKNOWN',
    'the name before the colon is not a tenant; create it with grapevine tenants set',
  ],
  loading: [
    'QUEUE_UNAVAILABLE',
    'this node is starting, and has not loaded the queues and connectors yet; try again in a few seconds',
  ],
  unavailable: [
    'QUEUE_UNAVAILABLE',
    'the queue’s owner is starting or unreachable; see grapevine nodes, and try again',
  ],
  elsewhere: ['QUEUE_UNKNOWN', 'no partition of a queue of that name is open on this node or worker'],
  undeclared: ['QUEUE_UNKNOWN', 'there is no queue of that name; a consumer group is named QUEUE@GROUP'],
  deleted: ['QUEUE_UNKNOWN', 'the queue was deleted while it was being created'],
  busy: [
    'QUEUE_BUSY',
    'an earlier resize is not complete: the old partitions are not empty, or an offline node may have messages for them; wait until `grapevine queues show` lists only the new partitions',
  ],
  consumed: [
    'QUEUE_HAS_CONSUMERS',
    'the queue has consumers, and streamOnly would drop messages that they have yet to get; stop them, or use --force ("force": true)',
  ],
  connector: [
    'CONNECTOR_CONFLICT',
    'this queue is the backlog of a connector; use grapevine connectors apply or delete',
  ],
} as const

/** Returns all queues, including those of connectors. Refuses the request while the node would report existing ones as unknown. */
export function loadedQueues(queues: QueueControl): readonly QueueDeclaration[] {
  return queues.isLoaded ? queues.declared() : fail('loading')
}

export function addQueueRoutes(api: AdminApi, { source, queues }: NodePorts): void {
  const find = (name: string) => loadedQueues(queues).find(queue => queue.name === name)
  /** A change to a connector's backlog would contradict its definition or remove unsent messages. */
  const checkChangeable = (name: string): void => {
    if (find(name)?.connector !== undefined) fail('connector')
  }
  const survey = async (ask: AskMembers) => {
    if (!queues.isLoaded) fail('loading')
    const members = source
      .clusterStatus()
      .members.flatMap(({ nodeId, isPending }) => (isPending === true ? [] : nodeId))
    const { views, unresponsive } = await ask(queueOps.here, {}, [api.nodeId, ...members])
    const declared = new Map(queues.declared().map(queue => [queue.name, queue]))
    const partitions = views.flatMap(view => view.queues)
    const byName = Map.groupBy(partitions, ({ name }) => name)
    const statuses = new Map([...byName].map(([name, all]) => [name, sumOf(all, declared.get(name))]))
    return { statuses, unresponsive }
  }
  const statusOf = async (name: string, ask: AskMembers) => (await survey(ask)).statuses.get(name)
  const failWithoutStatus = (name: string): never =>
    fail(find(name) === undefined ? 'undeclared' : 'unavailable')
  /**
   * Polls until the queue's owners have applied its latest update and every node routes to the queue, or until `ROUTED_TIMEOUT_MS` passes.
   * Fails with `ifDeleted` if the queue is no longer declared.
   */
  const whenRouted = async (name: string, ask: AskMembers, ifDeleted: keyof typeof REFUSALS) => {
    for (const endMs = performance.now() + ROUTED_TIMEOUT_MS; ; await delay(POLL_MS)) {
      const declaration = find(name) ?? fail(ifDeleted)
      const view = viewOf(declaration, (await survey(ask)).statuses, queues.bytesMaxOf(declaration))
      if (view.status?.isRouted === true || performance.now() >= endMs) return view
    }
  }
  const unreachableOf = (name: string, status: QueueView['status']) => {
    const declaration = find(name)
    return { unreachablePartitions: (declaration && unreportedPartitions(declaration, status)) || undefined }
  }

  api.serve(queueOps, {
    here: () => ({ queues: queues.here() }),
    async list(_, { ask }) {
      const { statuses, unresponsive } = await survey(ask)
      const views = queues.declared().map(queue => viewOf(queue, statuses, queues.bytesMaxOf(queue)))
      return { queues: views, ...(unresponsive.length > 0 && { unresponsive }) }
    },
    async create(queue, { ask }) {
      checkChangeable(queue.name)
      const { error } = queueSchema.safeParse(queue)
      if (error !== undefined) refuseIssues(error.issues)
      if (queue.deadLetters === queue.name)
        refuse('BAD_REQUEST', 'deadLetters: a queue cannot be its own dead-letter queue')
      const outcome = await queues.declare(queue)
      return outcome === 'declared' ? whenRouted(queue.name, ask, 'deleted') : fail(outcome)
    },
    async update({ name, force, ...changes }, { ask }) {
      checkChangeable(name)
      const { error } = queueUpdateSchema.safeParse(changes)
      if (error !== undefined) refuseIssues(error.issues)
      const declaration = find(name) ?? fail('undeclared')
      if (changes.maxBytes !== undefined && force !== true) {
        const overflow = overflowOf(declaration, changes.maxBytes ?? undefined, await statusOf(name, ask))
        const advice =
          'try again later, or use --force ("force": true) to drop the oldest messages that do not fit'
        if (overflow !== undefined) refuse('QUEUE_TOO_LARGE', `${overflow}; ${advice}`)
      }
      if (changes.streamOnly === true && declaration.streamOnly !== true && force !== true) {
        const consumers = (await statusOf(name, ask))?.consumers ?? []
        if (consumers.some(({ isReader }) => !isReader)) fail('consumed')
      }
      const outcome = await queues.update(name, changes)
      if (typeof outcome !== 'string') refuse(UPDATE_REFUSALS[outcome.refusal], outcome.message)
      return outcome === 'unknown' ? fail('undeclared') : whenRouted(name, ask, 'undeclared')
    },
    async resize({ name, partitions }, { ask }) {
      checkChangeable(name)
      const outcome = await queues.resize(name, partitions)
      if (outcome === 'busy') fail(outcome)
      return outcome === 'unknown' ? fail('undeclared') : whenRouted(name, ask, 'undeclared')
    },
    messagesHere: ({ name }, { caller }) => ({
      messages: shownTo(caller, queues.look(name, PEEK_MAX)?.map(messageViewOf) ?? fail('elsewhere')),
    }),
    async messages({ name }, { ask, caller }) {
      const status = (await statusOf(name, ask)) ?? failWithoutStatus(name)
      const { views } = await ask(queueOps.messagesHere, { name }, ownersOf(status))
      if (views.length === 0) fail('unavailable')
      const messages = views.flatMap(view => view.messages).sort((a, b) => a.position - b.position)
      // An owner that runs release 0.7.0 sends payloads to viewers too.
      return { nodeId: status.nodeId, messages: shownTo(caller, messages.slice(0, PEEK_MAX)) }
    },
    async causesHere({ name }, { caller }) {
      const { examined, causes } = await queues.countCauses(name)
      return { examined, causes: causesShownTo(caller, causes) }
    },
    async causes({ name }, { ask, caller }) {
      const status = (await statusOf(name, ask)) ?? failWithoutStatus(name)
      const { views } = await ask(queueOps.causesHere, { name }, ownersOf(status))
      const causes = causesShownTo(
        caller,
        views.flatMap(view => view.causes),
      )
      return {
        messages: status.messages,
        ...totals(views, 'examined'),
        causes,
        ...unreachableOf(name, status),
      }
    },
    async purgeHere({ name, partitions }) {
      checkChangeable(name)
      return { partitions: await queues.purge(name, partitions) }
    },
    purge({ name }, { ask }) {
      checkChangeable(name)
      if (find(name) === undefined) fail('undeclared')
      return purgeQueue(
        () => find(name),
        async partitions => {
          const { views } = await ask(
            queueOps.purgeHere,
            { name, partitions },
            ownersOf(await statusOf(name, ask)),
          )
          return views.flatMap(view => view.partitions)
        },
      )
    },
    async republish({ name }, { ask }) {
      checkChangeable(name)
      const status = (await statusOf(name, ask)) ?? failWithoutStatus(name)
      const published = await queues.republish(name, status.messages)
      return { published, remaining: status.messages - published, ...unreachableOf(name, status) }
    },
    async redrive({ name }, { ask }) {
      checkChangeable(name)
      const { statuses } = await survey(ask)
      const status = statuses.get(name) ?? failWithoutStatus(name)
      // Redrive only to available queues: a node acknowledges and drops a forwarded message for a queue that it does not hold.
      const available = queues.declared().filter(queue => isComplete(queue, statuses.get(queue.name)))
      const sources = new Set(available.map(queue => queue.name))
      return { ...(await queues.redrive(name, status.messages, sources)), ...unreachableOf(name, status) }
    },
    async delete({ name }) {
      checkChangeable(name)
      return (await queues.delete(name)) ? { deleted: name } : fail('undeclared')
    },
  })
}

function ownersOf(status: QueueView['status'] | undefined): string[] {
  return status?.partitions.map(({ nodeId }) => nodeId) ?? []
}

function fail(reason: keyof typeof REFUSALS): never {
  refuse(REFUSALS[reason][0], REFUSALS[reason][1])
}
