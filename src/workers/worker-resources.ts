import { type Machine, workersInMemory } from '../config/worker-count.ts'
import { configError } from '../../core/errors.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { RAISE_FILE_LIMIT_HINT } from '../listeners/open-files.ts'

/** With less memory per worker, an idle node is nearly full. A single worker may start with less. */
const WORKER_BYTES_MIN = 192 * 2 ** 20
/** Descriptors that a worker needs for itself and a few clients, excluding its links to other workers. */
const OWN_FILES = 128
/** Descriptors budgeted for the links from one worker to another. */
const FILES_PER_WORKER = 16

/** Throws CONFIG_INVALID if memory or open files are insufficient. Warns if workers outnumber cores. */
export function checkWorkerResources(
  count: number,
  machine: Machine & { readonly filesMax: number },
  logger: Logger,
): void {
  const { cores, memoryBytes, filesMax } = machine
  const mib = (bytes: number): string => `${Math.floor(bytes / 2 ** 20)} MiB`
  if (count > Math.max(1, memoryBytes / WORKER_BYTES_MIN))
    throw configError(
      `node.workers: ${count} workers need at least ${mib(count * WORKER_BYTES_MIN)} of memory, but the node has ${mib(memoryBytes)}; set ${workersInMemory(machine)} or auto, or give the node more memory`,
    )
  const files = OWN_FILES + count * FILES_PER_WORKER
  if (files > filesMax)
    throw configError(
      `node.workers: each of ${count} workers needs at least ${files} open files, but the limit is ${filesMax}; use fewer workers, or ${RAISE_FILE_LIMIT_HINT}`,
    )
  if (count > cores)
    logger.warn('there are more workers than cores, which makes the node slower; set node.workers to auto', {
      event: 'worker.too-many',
      workers: count,
      cores,
    })
}
