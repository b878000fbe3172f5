/** Memory that the processes of one machine can map. A region exists until every process has closed it or exited. */
export interface SharedMemory {
  /** Creates a region that is filled with zeros. Returns undefined if the system refuses. */
  create(byteLength: number): SharedRegion | undefined
  /** Maps the region of another process. Returns undefined if it no longer exists, or has another size. */
  open(id: number, byteLength: number): SharedRegion | undefined
}

export interface SharedRegion {
  /** An unsigned 32-bit integer that identifies the region on this machine. */
  readonly id: number
  readonly buffer: ArrayBuffer
  /** True while another process has the region mapped, even if that process is paused. */
  isMappedElsewhere(): boolean
  /** Unmaps the region. Any later access to `buffer` crashes the process. */
  close(): void
}
