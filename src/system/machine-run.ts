import { readFile } from 'node:fs/promises'

/** Another text after each start of the machine; undefined where the system does not tell. */
export async function machineRun(): Promise<string | undefined> {
  return readFile('/proc/sys/kernel/random/boot_id', 'utf8').then(
    text => text.trim(),
    () => undefined,
  )
}
