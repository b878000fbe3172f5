const PAGE_NODES = 8192

/** A set of `TopicTable` node numbers: a bit set whose pages are allocated on first use. */
export class NodeBits {
  readonly #pages = new Map<number, Uint8Array>()

  add(node: number): void {
    const page = this.#pageOf(node) ?? new Uint8Array(PAGE_NODES / 8)
    this.#pages.set(Math.floor(node / PAGE_NODES), page)
    page[byteOf(node)] = (page[byteOf(node)] as number) | bitOf(node)
  }

  has(node: number): boolean {
    return ((this.#pageOf(node)?.[byteOf(node)] ?? 0) & bitOf(node)) !== 0
  }

  delete(node: number): void {
    const page = this.#pageOf(node)
    if (page !== undefined) page[byteOf(node)] = (page[byteOf(node)] as number) & ~bitOf(node)
  }

  *[Symbol.iterator](): Generator<number> {
    for (const page of this.#pages.keys())
      for (let node = page * PAGE_NODES; node < (page + 1) * PAGE_NODES; node++)
        if (this.has(node)) yield node
  }

  #pageOf(node: number): Uint8Array | undefined {
    return this.#pages.get(Math.floor(node / PAGE_NODES))
  }
}

function byteOf(node: number): number {
  return (node % PAGE_NODES) >> 3
}

function bitOf(node: number): number {
  return 1 << (node & 7)
}
