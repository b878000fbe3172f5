/**
 * Isolates a simulation from real time and randomness: the globals in `forbidden` throw while `isolated` runs. The real
 * event loop is used only to drain promises between events and to observe unhandled rejections.
 *
 * Invariant: `isolated` runs only in worker threads, so the main thread keeps its globals, and a simulation that hangs
 * blocks only its own thread.
 */
import { isMainThread } from 'node:worker_threads'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Random } from '../../core/ports/random.ts'
import { SeededRandom } from '../ports/seeded-random.ts'

/** Global sources of real time and randomness, replaced while a simulation runs. */
const forbidden: readonly (readonly [holder: object, name: string])[] = [
  [Date, 'now'],
  [Math, 'random'],
  [globalThis, 'setTimeout'],
  [globalThis, 'setInterval'],
  [globalThis, 'setImmediate'],
  [performance, 'now'],
  [globalThis.crypto, 'randomUUID'],
  [globalThis.crypto, 'getRandomValues'],
]

const realSetImmediate = setImmediate

/**
 * One in this many microtask drains is a full event loop turn. The others avoid that cost by using `nextTick`, but Node
 * reports no unhandled rejections during an unbroken chain of ticks.
 */
const DRAINS_PER_TURN = 64

/**
 * Returns a function that resolves once all pending microtasks have run. From a microtask, `nextTick` fires when the
 * microtask queue is empty. The first call might come from outside a microtask, so it uses a full event loop turn.
 */
export function microtaskDrainer(): () => Promise<void> {
  let count = 0
  return () =>
    new Promise(resolve => {
      if (count++ % DRAINS_PER_TURN === 0) realSetImmediate(resolve)
      else process.nextTick(resolve)
    })
}

/**
 * Runs `simulation` with the forbidden globals throwing. Worker threads only. Reports unhandled rejections to
 * `onUnhandled`.
 */
export async function isolated<T>(
  simulation: () => Promise<T>,
  onUnhandled: (reason: unknown) => void,
): Promise<T> {
  if (isMainThread)
    throw new Error('simulations run in threads of a SimulationPool, never in the main thread')
  const restores = forbidden.map(([holder, name]) => forbid(holder, name))
  const others = process.listeners('unhandledRejection')
  process.removeAllListeners('unhandledRejection')
  process.on('unhandledRejection', onUnhandled)
  try {
    return await simulation()
  } finally {
    await new Promise(resolve => realSetImmediate(resolve))
    process.off('unhandledRejection', onUnhandled)
    for (const listener of others) process.on('unhandledRejection', listener)
    for (const restore of restores) restore()
  }
}

/**
 * Runs `simulation` with global timers, time and randomness taken from the ports, for a library that has none. Call it within `isolated`.
 */
export async function withVirtualGlobals<T>(
  clock: Clock,
  random: Random,
  simulation: () => Promise<T>,
): Promise<T> {
  const cancel = (timer?: Timer): void => timer?.cancel()
  // A separate generator, because cryptographic code may draw more bytes on its first use in a thread.
  const entropy = new SeededRandom(random.uint32())
  const restores = [
    replace(Date, 'now', () => clock.wallNow()),
    replace(Math, 'random', () => random.fraction()),
    replace(globalThis.crypto, 'getRandomValues', (bytes: Uint8Array) =>
      Object.assign(bytes, entropy.bytes(bytes.length)),
    ),
    replace(globalThis, 'setTimeout', (task: () => void, ms = 0) => clock.schedule(ms, task)),
    replace(globalThis, 'setInterval', (task: () => void, ms: number) => clock.repeat(ms, task)),
    replace(globalThis, 'clearTimeout', cancel),
    replace(globalThis, 'clearInterval', cancel),
  ]
  try {
    return await simulation()
  } finally {
    for (const restore of restores) restore()
  }
}

function forbid(holder: object, name: string): () => void {
  return replace(holder, name, () => {
    throw new Error(`${name} was called in a simulation: use the Clock and Random ports instead`)
  })
}

/** Replaces a property, and returns a function that restores it. */
function replace(holder: object, name: string, value: unknown): () => void {
  const own = Object.getOwnPropertyDescriptor(holder, name)
  Object.defineProperty(holder, name, { configurable: true, writable: true, value })
  return () => {
    if (own === undefined) Reflect.deleteProperty(holder, name)
    else Object.defineProperty(holder, name, own)
  }
}
