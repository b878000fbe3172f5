/** Makes a node with several workers respond as one: the first worker, which listens on the admin port, asks all workers. */
import type { FastifyReply } from 'fastify'
import type { Fields, Operation } from '../schemas/admin/operation.ts'
import { relayError, type AskMembers } from './ask-members.ts'
import { pageShare, refusePage, type Listing, type ListingQuery } from './cluster-listing.ts'

/** Separates the workers' cursors in the `next` cursor of a listing. */
const CURSOR_SEPARATOR = '~'
/** Replaces the cursor of a worker that did not respond: a cursor cannot be retried, so all later pages report the worker as missing. */
const UNRESPONSIVE_CURSOR = '-'

/** Returns the merged response to an operation of `node` scope, or undefined to leave the request to this worker's handler. */
export async function mergeWorkers(
  operation: Operation,
  input: Fields,
  workers: readonly string[],
  ask: AskMembers,
  reply: FastifyReply,
): Promise<unknown> {
  if (operation.items !== undefined) return mergePages(operation as Listing, input, workers, ask)
  const share = operation.divide?.(input, workers.length) ?? input
  const { each, views } = await ask(operation, share, workers, { isWorker: true })
  if (operation.mergeText !== undefined) {
    void reply.type(each.find(({ view }) => view !== undefined)?.response?.type ?? 'text/plain')
    return operation.mergeText(each.map(({ view }) => view as string | undefined))
  }
  const [own] = each
  if (own?.view === undefined) return own?.response && relayError(own.response)
  const unresponsive = each.filter(({ view }) => view === undefined).map(({ nodeId }) => nodeId)
  return {
    ...operation.merge?.(views as [object], unresponsive, input),
    ...(unresponsive.length > 0 && { unresponsive }),
  }
}

async function mergePages(
  listing: Listing,
  query: ListingQuery,
  workers: readonly string[],
  ask: AskMembers,
): Promise<object | undefined> {
  const cursors = query.next?.split(CURSOR_SEPARATOR)
  // The handler lists all nodes, and refuses a cursor that it did not issue.
  if (query.all === true || (cursors !== undefined && cursors.length !== workers.length)) return undefined
  const queryOf = (_: string, index: number) =>
    isFinished(cursors?.[index]) ? undefined : pageShare(query, workers.length, cursors?.[index])
  const { each, views, outdated } = await ask(listing, queryOf, workers, { isWorker: true })
  if (each[0]?.response?.status === 400) relayError(each[0].response)
  if (outdated.length > 0) refusePage()
  const next = each.map(({ view }, index) => {
    if (view !== undefined) return view.next ?? ''
    return cursors?.[index] === '' ? '' : UNRESPONSIVE_CURSOR
  })
  const unresponsive = workers.filter((_, index) => next[index] === UNRESPONSIVE_CURSOR)
  return {
    [listing.items]: views.flatMap(view => view[listing.items]),
    next: next.every(isFinished) ? null : next.join(CURSOR_SEPARATOR),
    ...(unresponsive.length > 0 && { unresponsive }),
  }
}

function isFinished(cursor: string | undefined): boolean {
  return cursor === '' || cursor === UNRESPONSIVE_CURSOR
}
