/** The JSON part of a stored session record. Every release reads these keys, so they must never change. */
import type { FencingToken } from '../../core/ids.ts'
import { listFormat, objectFormat } from '../../core/json-format.ts'
import type {
  DepartureMark,
  QueueMark,
  SessionRecord,
  StagedOrigin,
  TailMark,
} from '../../core/ports/storage/session-journal.ts'
import type { IngressGap } from '../../core/ports/storage/watermark-archive.ts'
import type { MessageId } from '../../core/publication.ts'
import { declarationFormat } from '../../core/queues/declaration-format.ts'

/** The fields that are neither in the record's key nor in its fixed part. */
export interface SessionMarks extends Omit<
  SessionRecord,
  'clientId' | 'token' | 'expiryIntervalSeconds' | 'mayBeCapped' | 'isUnannounced' | 'disconnectedAtMs'
> {
  readonly staged?: StagedOrigin | undefined
  /** Set if the session has ended, and is kept only for its orphaned shared-subscription messages. */
  readonly isOver?: true | undefined
}

const messageId = objectFormat<MessageId>({ incarnation: 'incarnation', number: 'number' })
const ids = listFormat(messageId)
const token = objectFormat<FencingToken>({ epoch: 'epoch', revision: 'revision' })
const grant = objectFormat<NonNullable<SessionRecord['grant']>>({ username: 'username', rules: 'rules' })
const staged = objectFormat<StagedOrigin>({ nodeId: 'nodeId', token: ['token', token] })

const gap = objectFormat<IngressGap>({
  from: 'from',
  incarnation: 'incarnation',
  above: 'above',
  upTo: 'upTo',
})

const departure = objectFormat<DepartureMark>({
  to: 'to',
  nextPosition: 'nextPosition',
  restTo: 'restTo',
  isHandedOver: 'isGiven',
  isWithdrawn: 'isWithdrawn',
})

const tail = objectFormat<TailMark>({
  from: 'from',
  token: ['token', token],
  position: 'position',
  restTo: 'restTo',
  ignoresWatermarks: 'isLoose',
  isPassed: 'isPassed',
  unflushedNodes: 'owing',
  heldAt: 'heldAt',
  seen: ['seen', ids],
})

const queue = objectFormat<QueueMark>({
  declaration: ['declaration', declarationFormat],
  positionsTo: 'positionsTo',
  looks: 'looks',
})

export const marksFormat = objectFormat<SessionMarks>({
  username: 'username',
  grant: ['grant', grant],
  stamp: 'stamp',
  login: 'login',
  suspended: 'suspended',
  inflightWindow: 'inflightWindow',
  arrivedAfter: 'arrivedAfter',
  departure: ['departure', departure],
  tails: ['tails', listFormat(tail)],
  watermarks: ['floors', ids],
  beyond: ['beyond', ids],
  gaps: ['gaps', listFormat(gap)],
  watermarkGroup: 'watermarkGroup',
  hadWills: ['hadWills', ids],
  unsentFrom: 'unsentFrom',
  staged: ['staged', staged],
  isOver: 'isOver',
  queue: ['queue', queue],
  discard: 'discard',
})

/** A subscriber's record is stored again whenever it receives wills, with all the recent ids, so their JSON is cached. */
const willIdJson = new WeakMap<MessageId, string>()

export function stringifyMarks(marks: SessionMarks): string {
  const { hadWills } = marks
  if (hadWills === undefined) return JSON.stringify(marksFormat.toJson(marks))
  const json = JSON.stringify(marksFormat.toJson({ ...marks, hadWills: [] }))
  return json.replace('"hadWills":[]', () => `"hadWills":[${hadWills.map(stringifyWillId).join()}]`)
}

function stringifyWillId(id: MessageId): string {
  let json = willIdJson.get(id)
  if (json === undefined) {
    json = JSON.stringify(messageId.toJson(id))
    willIdJson.set(id, json)
  }
  return json
}
