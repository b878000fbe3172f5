/** Converts the `topic` lines of a bridge. */
import { BROKER_TOPIC } from '../../connectors/types/mqtt-types.ts'
import { filtersOverlap, isReservedTopic, isSharedFilter } from '../../../core/topic.ts'
import type { Directive } from './parse-conf.ts'
import { withoutComment, words } from './value-syntax.ts'

type Note = (at: Directive, text: string) => void

interface Topic {
  readonly filter: string
  readonly direction: string
  readonly qos: 0 | 1
  readonly localPrefix: string | undefined
  readonly remotePrefix: string | undefined
}

interface Line {
  readonly at: Directive
  readonly topic: Topic
}

/** Throws if a line is invalid, or if no line is left. */
export function bridgeTopics(directives: readonly Directive[], note: Note): Topic[] {
  const lines = directives.flatMap(at => {
    const topic = supportedPart(parseTopic(at, note), text => note(at, text))
    return topic === undefined ? [] : [{ at, topic }]
  })
  if (lines.length === 0 && directives.length > 0)
    throw new Error('its local topics must not begin with $SYS, $share, $queue or $stream')
  // Mosquitto maps a topic by the first matching line that has a prefix; Grapevine by the first matching line.
  const sorted = [...lines.filter(hasPrefix), ...lines.filter(line => !hasPrefix(line))]
  for (const [index, line] of sorted.entries()) noteOverlap(line, sorted.slice(0, index), note)
  const raised = sorted.find(({ topic }) => topic.direction !== 'in' && topic.qos > 0)
  if (raised !== undefined)
    note(raised.at, 'messages published at QoS 0 are sent at the QoS of their topic line')
  return sorted.map(({ topic }) => topic)
}

function parseTopic(at: Directive, note: Note): Topic {
  const fields = words(withoutComment(String(at.value))).map(word => (word === '""' ? '' : word))
  const [filter = '', direction = 'out', qos = '0', localPrefix, remotePrefix] = fields
  if (!/^[012]$/.test(qos)) throw new Error(`line ${at.line}: expected QoS 0, 1 or 2`)
  if (qos === '2') note(at, 'QoS 2 becomes QoS 1')
  return {
    filter,
    direction: direction.toLowerCase(),
    qos: qos === '0' ? 0 : 1,
    localPrefix: localPrefix || undefined,
    remotePrefix: remotePrefix || undefined,
  }
}

/** Returns the line without the directions that Grapevine cannot bridge; undefined if none is left. */
function supportedPart(topic: Topic, note: (text: string) => void): Topic | undefined {
  const { direction } = topic
  if (direction === 'in' && isSharedFilter(remoteFilterOf(topic))) {
    if (topic.localPrefix !== undefined) note('the local prefix is dropped, as Mosquitto does for $share')
    return { ...topic, filter: remoteFilterOf(topic), localPrefix: undefined, remotePrefix: undefined }
  }
  const local = localFilterOf(topic)
  const canImport = !isReservedTopic(local.replace('/+/', '/any/'))
  if (direction === 'in' ? canImport : !BROKER_TOPIC.test(local)) return topic
  const keepsInbound = direction === 'both' && canImport
  const what = keepsInbound ? 'the outbound direction' : 'this line'
  note(`${what} is left out: Grapevine reserves the local topics below ${local.split('/')[0]}`)
  return keepsInbound ? { ...topic, direction: 'in' } : undefined
}

/** Mosquitto subscribes locally to each outbound line, so that a message may be sent once per line, or at the QoS of any of them. */
function noteOverlap({ at, topic }: Line, earlier: readonly Line[], note: Note): void {
  if (topic.direction === 'in') return
  const first = earlier.find(
    ({ topic: other }) =>
      other.direction !== 'in' && filtersOverlap(localFilterOf(topic), localFilterOf(other)),
  )
  if (first !== undefined)
    note(at, `a message that also matches line ${first.at.line} is sent once, at the QoS of that line`)
}

function hasPrefix({ topic }: Line): boolean {
  return topic.localPrefix !== undefined || topic.remotePrefix !== undefined
}

function localFilterOf({ localPrefix = '', filter }: Topic): string {
  return localPrefix + filter
}

function remoteFilterOf({ remotePrefix = '', filter }: Topic): string {
  return remotePrefix + filter
}
