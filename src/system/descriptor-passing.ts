/**
 * Passes several file descriptors over a Unix socket in one system call. Node's IPC channel passes one, and then waits until the other
 * process has acknowledged it. The layouts and constants are those of 64-bit Linux on x64 and arm64.
 */
import { loadWithFfi } from './ffi.ts'

export interface DescriptorPassing {
  /** Returns false if nothing was sent. The caller keeps its descriptors. */
  send(channel: number, descriptors: readonly number[]): boolean
  /** Returns the descriptors of the next `send`. The last ones are missing if this process may not open that many. */
  receive(channel: number): number[]
}

/** Linux's `SCM_MAX_FD`. */
const DESCRIPTORS_MAX = 253
const SOL_SOCKET = 1
const SCM_RIGHTS = 1
const flag = { dontWait: 0x40, noSignal: 0x4000, closeOnExec: 0x4000_0000 }
/** The index of `msg_controllen` in the words of `struct msghdr`. */
const CONTROL_LENGTH = 5
/** The 32-bit words of `struct cmsghdr`, which the descriptors follow: the length in two words, the level and the type. */
const HEADER_WORDS = 4

/** The C library reads and writes these through their addresses, so they must never be collected. */
const memory = {
  /** A stream socket carries descriptors only along with data. */
  data: new Uint8Array(new ArrayBuffer(1)),
  vector: new BigUint64Array(new ArrayBuffer(16)),
  control: new Int32Array(new ArrayBuffer(4 * (HEADER_WORDS + DESCRIPTORS_MAX))),
}

/** Returns undefined on other systems, and if FFI is unavailable. */
export function loadDescriptorPassing(): DescriptorPassing | undefined {
  if (process.platform !== 'linux' || !['x64', 'arm64'].includes(process.arch)) return undefined
  return loadWithFfi(({ dlopen, getRawPointer }) => {
    const signature = { arguments: ['i32', 'pointer', 'i32'], return: 'i64' } as const
    const libc = dlopen(null, { sendmsg: signature, recvmsg: signature })
    const { data, vector, control } = memory
    vector.set([getRawPointer(data), 1n])
    const message = BigUint64Array.of(0n, 0n, getRawPointer(vector), 1n, getRawPointer(control), 0n, 0n)
    return {
      send(channel, descriptors) {
        const controlBytes = 4 * (HEADER_WORDS + descriptors.length)
        control.set([controlBytes, 0, SOL_SOCKET, SCM_RIGHTS, ...descriptors])
        message[CONTROL_LENGTH] = BigInt(controlBytes)
        return libc.functions.sendmsg(channel, message, flag.dontWait | flag.noSignal) === 1n
      },
      receive(channel) {
        control[0] = 0
        message[CONTROL_LENGTH] = BigInt(control.byteLength)
        libc.functions.recvmsg(channel, message, flag.dontWait | flag.closeOnExec)
        return [...control.subarray(HEADER_WORDS, control[0] / 4)]
      },
    }
  })
}
