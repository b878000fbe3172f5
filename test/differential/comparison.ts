/** Compares the results of a round that do not depend on timing. Each function returns one text for each difference. */
import { isDeepStrictEqual } from 'node:util'
import { topicMatches } from '../support/topic-matches.ts'
import { BUSY_LABEL, type Delivery, type ScriptRun } from './script-run.ts'
import {
  isContested,
  LATECOMER,
  messagesOf,
  publisherOf,
  READER,
  type Round,
  type Script,
  writesOf,
} from './script.ts'

type Facts = ReadonlyMap<string, readonly string[]>

export function differences(
  { rounds }: Script,
  index: number,
  mosquitto: ScriptRun,
  grapevine: ScriptRun,
): string[] {
  const round = rounds[index]!
  // A retained write that a client has missed can reach it some rounds later.
  const missable = new Set(
    rounds.flatMap(each =>
      (each.absent ?? []).flatMap(client => messagesOf(each).map(({ label }) => `${client} ${label}`)),
    ),
  )
  const mayBeMissedAtQos0 = (client: string, label: string): boolean =>
    round.absent?.includes(client) === true ||
    missable.has(`${client} ${label}`) ||
    grapevine.uncertain.has(label)
  // An outdated write of a topic with several writers is not delivered at QoS 0.
  const mayBeSkipped = new Set(
    [...writesOf(round)].flatMap(([topic, writes]) =>
      isContested(writes)
        ? writes.map(({ label }) => label).filter(label => label !== grapevine.stored[index]!.get(topic))
        : [],
    ),
  )
  const isCertain = ({ round: number, client, label, qos, wasPublishedAtQos0 }: Delivery): boolean =>
    number === index &&
    client !== LATECOMER &&
    !((qos === 0 || wasPublishedAtQos0) && mayBeMissedAtQos0(client, label)) &&
    !(qos === 0 && mayBeSkipped.has(label)) &&
    label !== BUSY_LABEL
  const factsOf = (run: ScriptRun, deliveries: readonly Delivery[]): Facts =>
    new Map([
      ['responses', run.responses[index]!.toSorted()],
      ...uncontestedValues(round, run.stored[index]!),
      ...sequences(deliveries.filter(isCertain)),
    ])
  const expected = factsOf(mosquitto, withoutRedeliveries(mosquitto.deliveries))
  const actual = factsOf(grapevine, withoutRepeats(round, withoutRedeliveries(grapevine.deliveries)))
  // Mosquitto itself fails the last three checks for some slow subscribers, so they do not depend on its result.
  const received = grapevine.deliveries.filter(delivery => delivery.round === index)
  return [
    ...differentFacts(expected, actual),
    ...repeatedAtQos0(received),
    ...staleValues(round, received, grapevine.stored[index]!),
    ...staleLateValues(round, received, grapevine.stored[index]!),
    ...overtakenReplay(received),
  ]
}

function differentFacts(expected: Facts, actual: Facts): string[] {
  return [...new Set([...expected.keys(), ...actual.keys()])].flatMap(key => {
    const [wanted = [], got = []] = [expected.get(key), actual.get(key)]
    const first = [...wanted, undefined].findIndex((value, index) => value !== got[index])
    if (first < 0 || isInPublishOrder(wanted, got)) return []
    const show = (values: readonly string[]): string =>
      `${values[first] ?? 'nothing'}; ${values.length} in all`
    return `${key}, entry ${first + 1}\n  Mosquitto: ${show(wanted)}\n  Grapevine: ${show(got)}`
  })
}

/**
 * True if Grapevine has Mosquitto's messages in the order of their publication. Mosquitto sometimes reorders QoS 1 and 2 messages, and two
 * copies of one message have no order.
 */
function isInPublishOrder(wanted: readonly string[], got: readonly string[]): boolean {
  const numbers = got.map(text => Number(/#(\d+)/.exec(text)?.[1]))
  const isAscending = numbers.every((number, index) => number >= (numbers[index - 1] ?? 0))
  return isAscending && isDeepStrictEqual(wanted.toSorted(), got.toSorted())
}

function uncontestedValues(round: Round, stored: ReadonlyMap<string, string>): [string, string[]][] {
  const writes = writesOf(round)
  return [...stored]
    .filter(([topic]) => !isContested(writes.get(topic) ?? []))
    .map(([topic, label]) => [`the stored value of ${topic}`, [label]])
}

/** The messages of each subscription, topic and publisher, in order. QoS 0 has its own sequence, because it may overtake queued messages. */
function sequences(deliveries: readonly Delivery[]): [string, string[]][] {
  const groups = Map.groupBy(
    deliveries,
    each =>
      `${streamOf(each)} from ${publisherOf(each.label)} at QoS ${each.wasPublishedAtQos0 ? '0' : '1 and 2'}`,
  )
  return [...groups].map(([key, group]) => [
    key,
    group.map(
      each => `${each.label} (QoS ${each.qos}, ${each.hasRetainFlag ? 'RETAIN, ' : ''}${each.content})`,
    ),
  ])
}

/** Leaves out the QoS 1 messages that a client received on an earlier connection, and again with DUP. */
function withoutRedeliveries(deliveries: readonly Delivery[]): Delivery[] {
  const connections = new Map<string, number[]>()
  return deliveries.filter(delivery => {
    const { label, connection, qos, isDuplicate } = delivery
    const key = `${streamOf(delivery)} ${label}`
    // A message and its repeat have an entry each, and are redelivered separately.
    const earlier = connections.get(key) ?? []
    connections.set(key, earlier)
    const index = qos === 1 && isDuplicate ? earlier.findIndex(number => number < connection) : -1
    earlier[index < 0 ? earlier.length : index] = connection
    return index < 0
  })
}

/**
 * Leaves out the repeats that PROTOCOL 10.13 allows: an unchanged retained write, at QoS 1, right after another write of its topic. A
 * client that is absent in `round` may have lost that other write at QoS 0.
 */
function withoutRepeats(round: Round, deliveries: readonly Delivery[]): Delivery[] {
  const writes = writesOf(round)
  const contents = new Map<string, string>()
  const lastWrites = new Map<string, string>()
  return deliveries.filter(delivery => {
    const { client, topic, isWrite, isEmpty, label, qos, content } = delivery
    if (!isWrite) return true
    const stream = streamOf(delivery)
    const original = contents.get(`${stream} ${label}`)
    // A tombstone keeps no properties.
    const isUnchanged = original === content || (original !== undefined && isEmpty)
    const hasLostWrite =
      round.absent?.includes(client) === true &&
      writes.get(topic)?.some(write => write.qos === 0 && !contents.has(`${stream} ${write.label}`)) === true
    const isRepeat = isUnchanged && (lastWrites.get(stream) !== label || hasLostWrite)
    contents.set(`${stream} ${label}`, content)
    lastWrites.set(stream, label)
    return !isRepeat || qos !== 1
  })
}

function repeatedAtQos0(received: readonly Delivery[]): string[] {
  const live = received.filter(
    ({ qos, isWrite, isEmpty, hasRetainFlag }) => qos === 0 && isWrite && !isEmpty && !hasRetainFlag,
  )
  return [...Map.groupBy(live, each => `${streamOf(each)} got ${each.label}`)]
    .filter(([, copies]) => copies.length > 1)
    .map(([text, copies]) => `${text} ${copies.length} times at QoS 0`)
}

/** A subscription that has received all writes of a topic, or the stored one of several writers, must end with the stored one. */
function staleValues(
  round: Round,
  received: readonly Delivery[],
  stored: ReadonlyMap<string, string>,
): string[] {
  const writesByTopic = writesOf(round)
  const streams = Map.groupBy(
    received.filter(({ isWrite }) => isWrite),
    streamOf,
  )
  return [...streams].flatMap(([stream, deliveries]) => {
    const { client, topic } = deliveries[0]!
    const writes = writesByTopic.get(topic) ?? []
    const hasAll = writes.every(({ label }) => deliveries.some(delivery => delivery.label === label))
    // Outdated writes are skipped at QoS 0.
    const hasStored = isContested(writes) && deliveries.some(each => valueOf(each) === stored.get(topic))
    if (writes.length === 0 || !(hasAll || hasStored) || valueOf(deliveries.at(-1)) === stored.get(topic))
      return []
    // A QoS 2 message cannot be repeated. After a reconnect, only QoS 1 messages arrive again behind an older redelivery.
    const { qos } = deliveries.find(delivery => valueOf(delivery) === stored.get(topic)) ?? { qos: 1 }
    if (round.absent?.includes(client) === true ? qos !== 1 : qos === 2 && isContested(writes)) return []
    return staleValue(stream, deliveries, stored.get(topic))
  })
}

/** A subscription that began during the traffic must end with the stored value of every topic that it matches. */
function staleLateValues(
  round: Round,
  received: readonly Delivery[],
  stored: ReadonlyMap<string, string>,
): string[] {
  const { lateFilter } = round
  if (lateFilter === undefined) return []
  const byTopic = Map.groupBy(
    received.filter(({ client, isWrite }) => client === LATECOMER && isWrite),
    ({ topic }) => topic,
  )
  return [...new Set([...stored.keys(), ...byTopic.keys()])]
    .filter(
      topic => topicMatches(lateFilter, topic) && valueOf(byTopic.get(topic)?.at(-1)) !== stored.get(topic),
    )
    .map(topic => staleValue(`${LATECOMER} on ${topic}`, byTopic.get(topic) ?? [], stored.get(topic)))
}

function staleValue(stream: string, deliveries: readonly Delivery[], stored = 'nothing'): string {
  const received = deliveries.map(
    ({ label, isEmpty, qos }) => `${label} (${isEmpty ? 'deletion, ' : ''}QoS ${qos})`,
  )
  return `${stream} does not end with the stored value\n  stored:   ${stored}\n  received: ${received.join(', ')}`
}

/** The retained messages of a new subscription come before its live ones. */
function overtakenReplay(received: readonly Delivery[]): string[] {
  const archive = received.filter(({ client, topic }) => client === READER && topic.startsWith('archive/'))
  const firstLive = archive.findIndex(({ hasRetainFlag }) => !hasRetainFlag)
  const late =
    firstLive < 0 ? 0 : archive.slice(firstLive).filter(({ hasRetainFlag }) => hasRetainFlag).length
  return late === 0
    ? []
    : [`${READER} got ${late} retained messages after the live ${archive[firstLive]!.label}`]
}

function valueOf(delivery: Delivery | undefined): string | undefined {
  return delivery?.isEmpty === false ? delivery.label : undefined
}

function streamOf({ client, identifier, topic }: Delivery): string {
  return `${client}${identifier === undefined ? '' : ` (subscription ${identifier})`} on ${topic}`
}
