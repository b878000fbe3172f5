/** Reads and rewrites the sessions in the local store of a stopped node. */
import { incarnationAt } from '../../coordination/records/incarnation-record.ts'
import type { ClientId, FencingToken } from '../../core/ids.ts'
import type { Store, StoreOperation } from '../../core/ports/storage/store.ts'
import { pagesOf } from '../storage/pages.ts'
import { LOSSES_PREFIX } from '../storage/store-loss-journal.ts'
import { WEBHOOKS_PREFIX } from '../storage/store-webhook-journal.ts'
import { PAYLOADS_PREFIX } from '../storage/payloads/payload-rows.ts'
import { parseKey, SESSIONS_PREFIX } from '../storage/session-keys.ts'
import {
  decodeQueueEntry,
  decodeSession,
  encodeQueued,
  encodeReceived,
  encodeSession,
  isTombstone,
} from '../storage/session-record-codec.ts'
import { CLEAN_WILLS_PREFIX } from '../storage/store-clean-will-journal.ts'

export type SessionRow = ReturnType<typeof decodeSession> & {
  readonly key: string
  readonly clientId: ClientId
}

/** Sessions per batch, few enough for one transaction of the coordination store. */
const BATCH_SESSIONS = 120
const SESSION_ROW = /^session\/[^/]*\/~*0$/
/** Matches no ownership record, because a store's first revision is never a claim. */
const VOID_TOKEN: FencingToken = { epoch: 0, revision: 1 }

/** Yields the store's sessions in batches, except those that have ended or were handed to another member. */
export async function* sessionBatches(store: Store): AsyncGenerator<readonly SessionRow[]> {
  let batch: SessionRow[] = []
  for await (const page of pagesOf(store, SESSIONS_PREFIX)) {
    for (const [key, value] of page) {
      if (!SESSION_ROW.test(key)) continue
      const { clientId } = parseKey(key)
      const row = { ...decodeSession(key, value, clientId), key, clientId }
      if (row.isOver || isTombstone(row) || row.session.departure?.isHandedOver === true) continue
      if (batch.push(row) < BATCH_SESSIONS) continue
      yield batch
      batch = []
    }
  }
  if (batch.length > 0) yield batch
}

/** Makes the node discard the session when it starts. */
export function voidSession(store: Store, { key, session, staged }: SessionRow): void {
  store.append([
    { type: 'put', key, value: encodeSession(key, { ...session, token: VOID_TOKEN }, { staged }) },
  ])
}

/**
 * Prepares a local store for a cluster whose coordination store revisions are unrelated to those in its data. Safe to
 * interrupt and repeat.
 *
 * Fencing tokens move to epoch 0, below every token that the cluster can issue. Message ids are removed, except from
 * wills and outboxes. An id contains an incarnation, which derives from a revision, so the cluster could issue the same id again and the
 * new message would be mistaken for a duplicate.
 */
export async function detachFromRevisions(store: Store): Promise<void> {
  await rewriteRows(store, SESSIONS_PREFIX, detached)
  await rewriteRows(store, CLEAN_WILLS_PREFIX, key => ({ type: 'del', key }))
  await rewriteRows(store, 'seen', key =>
    [PAYLOADS_PREFIX, WEBHOOKS_PREFIX, LOSSES_PREFIX].some(prefix => key.startsWith(prefix))
      ? undefined
      : { type: 'del', key },
  )
}

/** Applies the operation that `change` returns for each row under `prefix`. */
export async function rewriteRows(
  store: Store,
  prefix: string,
  change: (key: string, value: Uint8Array) => StoreOperation | undefined,
): Promise<void> {
  for await (const page of pagesOf(store, prefix)) {
    const batch = page.flatMap(([key, value]) => change(key, value) ?? [])
    if (batch.length > 0) store.append(batch)
    await store.flush()
  }
}

function detached(key: string, value: Uint8Array): StoreOperation | undefined {
  const parsed = parseKey(key)
  switch (parsed.type) {
    case 'session':
      return { type: 'put', key, value: detachedSession(key, value) }
    case 'queued': {
      const entry = decodeQueueEntry(key, value, parsed.position)
      if ('isReleased' in entry || entry.publication.id === undefined) return undefined
      const publication = { ...entry.publication, id: undefined }
      const reference = 'reference' in entry ? entry.reference : undefined
      return { type: 'put', key, value: encodeQueued(key, { ...entry, publication }, reference) }
    }
    case 'received':
      return { type: 'put', key, value: encodeReceived(key, { id: undefined }) }
    case 'known':
      return { type: 'del', key }
    case 'subscription':
    case 'will':
      return undefined
  }
}

function detachedSession(key: string, value: Uint8Array): Uint8Array {
  const { session, staged, isOver } = decodeSession(key, value, parseKey(key).clientId)
  const {
    watermarks: _watermarks,
    beyond: _beyond,
    gaps: _gaps,
    watermarkGroup: _group,
    hadWills: _hadWills,
    arrivedAfter: _arrivedAfter,
    ...kept
  } = session
  const tails = kept.tails && { tails: kept.tails.map(inEpochZero) }
  const marks = { staged: staged && inEpochZero(staged), isOver: isOver || undefined }
  return encodeSession(key, { ...inEpochZero(kept), ...tails }, marks)
}

/** Moves the holder's fencing token to epoch 0, preserving the order of tokens. */
function inEpochZero<Holder extends { readonly token: FencingToken }>(holder: Holder): Holder {
  const { epoch, revision } = holder.token
  return epoch === 0 ? holder : { ...holder, token: { epoch: 0, revision: incarnationAt(epoch, revision) } }
}
