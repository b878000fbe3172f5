/**
 * System V shared memory. Unlike a file in /dev/shm, it is not subject to a container's 64 MiB limit, and is freed even if
 * its processes are killed. The layouts and constants are those of 64-bit Linux on x64 and arm64.
 */
import type { SharedMemory, SharedRegion } from '../../core/ports/shared-memory.ts'
import { loadWithFfi } from './ffi.ts'

const IPC_PRIVATE = 0
const OWNER_ONLY = 0o600
const command = { remove: 0, status: 2 }
/** The number of 64-bit words in `struct shmid_ds`, and the indexes of `shm_segsz` and `shm_nattch`. */
const STATUS_WORDS = 14
const statusWord = { byteLength: 6, mappingCount: 11 }
/** What `shmat` returns if it fails. */
const NO_ADDRESS = 2n ** 64n - 1n

/** Returns undefined on other systems, and if FFI is unavailable. */
export function loadSharedMemory(): SharedMemory | undefined {
  if (process.platform !== 'linux' || !['x64', 'arm64'].includes(process.arch)) return undefined
  return loadWithFfi(({ dlopen, toArrayBuffer }) => {
    const libc = dlopen(null, {
      shmget: { arguments: ['i32', 'u64', 'i32'], return: 'i32' },
      shmat: { arguments: ['i32', 'pointer', 'i32'], return: 'pointer' },
      shmdt: { arguments: ['pointer'], return: 'i32' },
      shmctl: { arguments: ['i32', 'i32', 'pointer'], return: 'i32' },
    })

    function statusOf(id: number, field: keyof typeof statusWord): number | undefined {
      const status = new BigUint64Array(new ArrayBuffer(8 * STATUS_WORDS))
      const result = libc.functions.shmctl(id, command.status, status)
      return result === 0 ? Number(status[statusWord[field]]) : undefined
    }

    function map(id: number, byteLength: number): SharedRegion | undefined {
      const address = libc.functions.shmat(id, null, 0)
      if (address === NO_ADDRESS) return undefined
      return {
        id,
        buffer: toArrayBuffer(address, byteLength, false),
        isMappedElsewhere: () => statusOf(id, 'mappingCount') !== 1,
        close: () => void libc.functions.shmdt(address),
      }
    }

    return {
      create(byteLength) {
        const id = libc.functions.shmget(IPC_PRIVATE, BigInt(byteLength), OWNER_ONLY)
        if (id < 0) return undefined
        const region = map(id, byteLength)
        // Linux then removes the region with its last mapping, and until then lets other processes map it.
        libc.functions.shmctl(id, command.remove, null)
        return region
      },
      open: (id, byteLength) => (statusOf(id, 'byteLength') === byteLength ? map(id, byteLength) : undefined),
    }
  })
}
