import assert from 'node:assert/strict'
import { open, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'

/** Changes a file in place, as a failing disk would. A process that has mapped the file sees the change. */
export async function damageFile(path: string, damage: (bytes: Buffer) => void): Promise<void> {
  const bytes = await readFile(path)
  damage(bytes)
  const file = await open(path, 'r+')
  await file.write(bytes, 0, bytes.length, 0).finally(() => file.close())
}

/** Damages the LevelDB file that contains `text`. `damage` gets the offset of the text. */
export async function damageAt(
  dir: string,
  text: string,
  damage: (bytes: Buffer, at: number) => void,
): Promise<void> {
  for (const file of await readdir(dir)) {
    const at = /\.(ldb|log)$/.test(file) ? (await readFile(join(dir, file))).indexOf(text) : -1
    if (at >= 0) return damageFile(join(dir, file), bytes => damage(bytes, at))
  }
  assert.fail(`no file contains ${text}`)
}

export function flipBit(bytes: Uint8Array, at: number): void {
  bytes[at]! ^= 1 << (at % 8)
}

/** Too much for a checksum to correct, but within one value. */
export function garble(bytes: Buffer, at: number): void {
  bytes.write('????', at)
}

export function zeroSector(bytes: Buffer, at: number): void {
  bytes.fill(0, Math.max(0, at - 256), Math.min(bytes.length, at + 256))
}
