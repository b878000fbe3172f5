import type { DirectoryHead } from '../directory.ts'

export interface WriteOptions {
  /** Makes the write conditional on the record's revision; 0 requires that there is no record. */
  readonly revision?: number | undefined
  /** Keeps the fields that the input omits. The record must exist. */
  readonly isPatch?: boolean
}

export interface Written {
  readonly head: DirectoryHead | undefined
  readonly secret?: string | undefined
}

export interface RecordEditor<Input> {
  put(name: string, input: Input, options: WriteOptions): Promise<Written>
  delete(name: string, options: WriteOptions): Promise<Written>
}
