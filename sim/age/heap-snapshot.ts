/** Reads a V8 heap snapshot as a graph. A node is identified by its offset in the snapshot's `nodes` array. */
import { text } from 'node:stream/consumers'
import { getHeapSnapshot } from 'node:v8'

interface SnapshotFile {
  readonly snapshot: {
    readonly meta: {
      readonly node_fields: readonly string[]
      readonly node_types: readonly [readonly string[]]
      readonly edge_fields: readonly string[]
      readonly edge_types: readonly [readonly string[]]
      readonly location_fields: readonly string[]
    }
  }
  readonly nodes: readonly number[]
  readonly edges: readonly number[]
  readonly locations: readonly number[]
  readonly strings: readonly string[]
}

export interface Edge {
  readonly type: string
  /** Empty for an array element. */
  readonly name: string
  readonly to: number
}

export class HeapSnapshot {
  readonly #file: SnapshotFile
  readonly #meta: SnapshotFile['snapshot']['meta']
  /** The offset in `edges` of each node's first edge, by the node's ordinal. */
  readonly #firstEdges: Uint32Array
  /** The id of the script that defines a function, or an object's class. */
  readonly #scriptIds = new Map<number, number>()
  readonly #scriptNames = new Map<number, string>()

  /** Collects the garbage of the current thread, and takes a snapshot of its heap. */
  static async take(): Promise<HeapSnapshot> {
    return new HeapSnapshot(JSON.parse(await text(getHeapSnapshot())) as SnapshotFile)
  }

  private constructor(file: SnapshotFile) {
    this.#file = file
    const meta = (this.#meta = file.snapshot.meta)
    const nodeCount = file.nodes.length / meta.node_fields.length
    this.#firstEdges = new Uint32Array(nodeCount + 1)
    for (let i = 0, edge = 0; i < nodeCount; i++) {
      edge += this.#field(i * meta.node_fields.length, 'edge_count') * meta.edge_fields.length
      this.#firstEdges[i + 1] = edge
    }
    for (let at = 0; at < file.locations.length; at += meta.location_fields.length) {
      const [node, scriptId] = [file.locations[at] as number, file.locations[at + 1] as number]
      this.#scriptIds.set(node, scriptId)
      if (this.#scriptNames.has(scriptId) || this.typeOf(node) !== 'closure') continue
      const script = this.#follow(this.#follow(node, 'shared'), 'script')
      if (script !== undefined) this.#scriptNames.set(scriptId, this.nameOf(script))
    }
  }

  instancesOf(className: string): readonly number[] {
    return [...this.#scriptIds.keys()].filter(
      node => this.nameOf(node) === className && this.typeOf(node) === 'object',
    )
  }

  typeOf(node: number): string {
    return this.#meta.node_types[0][this.#field(node, 'type')] as string
  }

  /** The name of a function or of an object's constructor, or the text of a string. */
  nameOf(node: number): string {
    return this.#file.strings[this.#field(node, 'name')] as string
  }

  bytesOf(node: number): number {
    return this.#field(node, 'self_size')
  }

  /** Contains the URL of the module that defines the function, or the object's class. Undefined for plain and built-in objects. */
  scriptOf(node: number): string | undefined {
    return this.#scriptNames.get(this.#scriptIds.get(node) ?? -1)
  }

  edgesOf(node: number): readonly Edge[] {
    const { edges, strings } = this.#file
    const ordinal = node / this.#meta.node_fields.length
    const found: Edge[] = []
    const end = this.#firstEdges[ordinal + 1] as number
    for (let at = this.#firstEdges[ordinal] as number; at < end; at += this.#meta.edge_fields.length) {
      const type = this.#meta.edge_types[0][edges[at] as number] as string
      const name = type === 'element' || type === 'hidden' ? '' : (strings[edges[at + 1] as number] as string)
      found.push({ type, name, to: edges[at + 2] as number })
    }
    return found
  }

  #follow(node: number | undefined, edgeName: string): number | undefined {
    return node === undefined
      ? undefined
      : this.edgesOf(node).find(({ name }) => name.startsWith(edgeName))?.to
  }

  #field(node: number, name: string): number {
    return this.#file.nodes[node + this.#meta.node_fields.indexOf(name)] as number
  }
}
