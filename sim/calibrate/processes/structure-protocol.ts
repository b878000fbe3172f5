/** Heap bytes per item of each structure (the `per…` fields), and CPU µs per applied subscription change. */
export interface StructureResponse {
  readonly perPattern: number
  readonly perFurtherNode: number
  readonly perRetained: number
  readonly perHadId: number
  readonly perSubscription: number
  readonly usPerChange: number
}
