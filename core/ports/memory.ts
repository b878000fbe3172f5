export interface MemoryUsage {
  readonly usedBytes: number
  readonly limitBytes: number
}

export interface HeapUsage extends MemoryUsage {
  /** Buffers outside the heap. They are not part of `usedBytes`. */
  readonly externalBytes: number
}

/** Measures and frees the process's memory. In all figures, uncollected garbage counts as used. */
export interface MemoryResources {
  /** Cheap enough to call often. */
  heap(): HeapUsage
  /**
   * Returns the memory that the kernel cannot reclaim, in all processes that share this one's limit: its container's, or else the
   * machine's. Undefined if it cannot be measured. It reads several files.
   */
  systemMemory(): MemoryUsage | undefined
  /** Runs a synchronous garbage collection if the runtime allows it. That can take a second or more on a large heap. */
  collectGarbage(): void
  /**
   * Like `collectGarbage`, but also returns free memory outside the heap to the operating system. With `shrinksHeap`, it returns the heap's
   * free memory too, which takes about twice as long.
   */
  releaseMemory(shrinksHeap: boolean): void
}

/** An estimate. A payload counts in full for each holder that shares it. */
export interface HeldMemory {
  readonly heapBytes: number
  readonly bufferBytes: number
}

/** A client connection, which the node can close to free its unsent output, unprocessed input and queued messages. */
export interface MemoryHolder {
  readonly heldMemory: HeldMemory
  /** Closes the connection at once. A persistent session keeps its messages. Never called in the middle of a delivery. */
  shed(detail: string): void
}
