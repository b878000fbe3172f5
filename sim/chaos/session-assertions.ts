/** Asserts the invariants of delivery and migration on the state of every session, which shows a fault before a client can notice it. */
import { directFrom, heldFrom } from '../../src/mqtt/migration/tail-marks.ts'
import { bytesOf } from '../../src/mqtt/session/queued-message.ts'
import type { Session } from '../../src/mqtt/session/session.ts'
import type { World } from '../world/world.ts'

const CHECK_INTERVAL_MS = 250

/** These hold between any two turns of the event loop. */
const invariants: Readonly<Record<string, (session: Session) => boolean>> = {
  'waiting messages are in order of position, below the next one': ({ queue }) =>
    isIncreasing([...queue.waitingFrom(0).map(({ position }) => position), queue.nextPosition]) &&
    queue.firstStoredFrom(queue.nextPosition) === Infinity,

  'a message is either in flight, waiting in memory or on disk only': ({ queue }) => {
    const inMemory = [...inflightOf(queue), ...queue.waitingFrom(0)].map(({ position }) => position)
    return new Set(inMemory).size === inMemory.length && !inMemory.some(position => queue.isStored(position))
  },

  'the bytes in flight are those of the messages in flight': ({ queue }) =>
    queue.inflightBytes === inflightOf(queue).reduce((sum, message) => sum + bytesOf(message), 0),

  'an offline client has nothing in flight': ({ isClient, isConnected, queue }) =>
    !isClient || isConnected || inflightOf(queue).length === 0,

  'a departing session has no client': ({ departure, isConnected }) =>
    departure === undefined || !isConnected,

  'the positions of each previous owner precede those of the next, and those of new messages': ({
    tails,
    queue,
  }) => isIncreasing([...tails.map(directFrom), queue.nextPosition + 1]),

  'messages are held while an earlier tail is awaited': ({ tails, queue, departure }) =>
    departure !== undefined || queue.holdFrom <= heldFrom(tails),
}

/** Reports the first violation in each session as an error of its broker. */
export function assertSessionInvariants(world: World): void {
  const reported = new WeakSet<Session>()
  world.clock.repeat(CHECK_INTERVAL_MS, () => {
    for (const { nodeId, broker } of world.nodes)
      for (const session of broker?.mqtt.sessions.held.loaded.values() ?? []) {
        // Reading the queue of an empty session would create it.
        if (session.queuedCount === 0 || reported.has(session)) continue
        const violated = Object.keys(invariants).find(name => !invariants[name]!(session))
        if (violated === undefined) continue
        reported.add(session)
        world.reportUncaught(`${nodeId}: assertion failed for the session ${session.clientId}: ${violated}`)
      }
  })
}

function inflightOf(queue: Session['queue']) {
  return Array.from(queue.inflightMessages(), ([, message]) => message)
}

function isIncreasing(numbers: readonly number[]): boolean {
  return numbers.every((number, index) => index === 0 || number > numbers[index - 1]!)
}
