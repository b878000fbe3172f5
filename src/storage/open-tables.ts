/** LevelDB's default and minimum. It uses ten of them for other files than tables. */
const OPEN_FILES_MAX = 1000
const OPEN_FILES_MIN = 74
/** An open table keeps its index in memory: about 1 % of its uncompressed data, which can be 200 KiB. */
const HEAP_BYTES_PER_FILE = 4 * 1024 * 1024

/** Returns how many files a database may keep open, so that their indexes take at most about a twentieth of the process's memory. */
export function openFilesFor(heapLimitBytes: number): number {
  return Math.min(Math.max(Math.floor(heapLimitBytes / HEAP_BYTES_PER_FILE), OPEN_FILES_MIN), OPEN_FILES_MAX)
}
