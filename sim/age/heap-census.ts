/**
 * Divides the heap of the brokers into classes. A class is named by the field that retains it and by its constructor, as in
 * `KnownNodes.#marks → Object`. Objects and functions of the simulator are neither counted nor followed, so its records, the disks and
 * etcd do not count.
 */
import { addTo, type Classes, type Size } from './census.ts'
import { type Edge, HeapSnapshot } from './heap-snapshot.ts'

const SIMULATOR_URL = new URL('..', import.meta.url).href
/** Code and the descriptions of object layouts, which V8 creates and discards as it optimizes. */
const CODE_TYPES = new Set(['code', 'object shape', 'synthetic'])
/** These lead to prototypes and globals, and from there to everything. */
const IGNORED_EDGES = new Set([
  '__proto__',
  'map',
  'prototype',
  'initial_map',
  'native_context',
  'extension',
  'feedback_cell',
])
/** A plain object with more properties is a dictionary, whose keys must not each name a class. */
const RECORD_PROPERTIES_MAX = 48

/** Lets the snapshot's reader find the roots. */
// eslint-disable-next-line @typescript-eslint/no-extraneous-class -- its instances get their properties from the caller
class Roots {
  static current: Roots | undefined
  constructor(roots: object) {
    Object.assign(this, roots)
  }
}

interface Visit {
  readonly node: number
  /** The nearest field of a class instance on the path from the roots. */
  readonly field: string
  /** The last property of a plain object, or variable of a closure, after that field. */
  readonly detail: string
}

/**
 * Measures what is reachable from the properties of `roots`. The `count` of a class is its references, and its `bytes` count each object
 * once.
 */
export async function heapClasses(roots: Readonly<Record<string, unknown>>): Promise<Classes> {
  Roots.current = new Roots(roots)
  const snapshot = await HeapSnapshot.take().finally(() => (Roots.current = undefined))
  const classes = new Map<string, Size>()
  const queue: Visit[] = snapshot.instancesOf(Roots.name).map(node => ({ node, field: '', detail: '' }))
  const seen = new Set<number>()
  // Breadth first, so that the shortest path names an object.
  for (const visit of queue) {
    const edges = snapshot.edgesOf(visit.node)
    for (const edge of edges) {
      if (!isFollowed(snapshot, edge)) continue
      const next = step(snapshot, visit, edge, edges.length)
      const isNew = !seen.has(edge.to)
      const name = `${next.field}${next.detail} → ${constructorOf(snapshot, edge.to)}`
      addTo(classes, name, isNew ? snapshot.bytesOf(edge.to) : 0)
      if (isNew) queue.push(next)
      seen.add(edge.to)
    }
  }
  return classes
}

function isFollowed(snapshot: HeapSnapshot, { type, name, to }: Edge): boolean {
  if (type === 'weak' || IGNORED_EDGES.has(name) || CODE_TYPES.has(snapshot.typeOf(to))) return false
  if (snapshot.nameOf(to).startsWith('system / NativeContext')) return false
  return snapshot.scriptOf(to)?.includes(SIMULATOR_URL) !== true
}

function step(
  snapshot: HeapSnapshot,
  { node, field, detail }: Visit,
  { type, name, to }: Edge,
  edgeCount: number,
): Visit {
  if (type === 'property' && snapshot.typeOf(node) === 'object' && snapshot.scriptOf(node) !== undefined)
    return { node: to, field: `${snapshot.nameOf(node)}.${name}`, detail: '' }
  const isNamed = type === 'context' || (type === 'property' && edgeCount <= RECORD_PROPERTIES_MAX)
  return { node: to, field, detail: isNamed ? `.${name}` : detail }
}

function constructorOf(snapshot: HeapSnapshot, node: number): string {
  const type = snapshot.typeOf(node)
  if (type.endsWith('string')) return 'string'
  if (type !== 'object') return type === 'array' || type === 'hidden' ? 'storage' : type
  const name = snapshot.nameOf(node)
  return name.startsWith('system / Context') ? 'scope' : name
}
