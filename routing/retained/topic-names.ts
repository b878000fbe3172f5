import { BytesColumn } from './columns.ts'

const SLASH = 0x2f
const DOLLAR = 0x24
const HASH = 0x23
const PLUS = 0x2b

/** The names of numbered tree nodes. A name is one or more topic levels, joined by slashes. */
export class TopicNames extends BytesColumn {
  /** Splits the name of `node` at the slash at offset `length`: `upper` gets the first part, `node` the rest. */
  split(node: number, upper: number, length: number): void {
    const start = this.startOf(node)
    this.set(upper, this.bufferOf(node), start, start + length)
    this.trimStart(node, length + 1)
  }

  /** Writes the name and a slash before it into `target`, ending at `end`. Returns the offset of that slash. */
  prepend(node: number, target: Buffer, end: number): number {
    const text = this.bufferOf(node)
    const start = this.startOf(node)
    let to = end
    for (let at = start + this.lengthOf(node) - 1; at >= start; at--) target[--to] = text[at] as number
    target[--to] = SLASH
    return to
  }

  levelCountOf(node: number): number {
    const text = this.bufferOf(node)
    const end = this.startOf(node) + this.lengthOf(node)
    let count = 1
    for (let at = this.startOf(node); at < end; at++) if (text[at] === SLASH) count++
    return count
  }

  isReserved(node: number): boolean {
    return this.lengthOf(node) !== 0 && this.bufferOf(node)[this.startOf(node)] === DOLLAR
  }

  /** True if the first level of the node's name equals `bytes` from `start` to `end`. */
  beginsWith(node: number, bytes: Buffer, start: number, end: number): boolean {
    const length = this.lengthOf(node)
    if (length < end - start) return false
    const text = this.bufferOf(node)
    let at = this.startOf(node)
    for (let i = start; i < end; i++) if (text[at++] !== bytes[i]) return false
    return length === end - start || text[at] === SLASH
  }

  /** Returns the byte length of the leading levels that the name shares with `bytes` from `start`. The first level must be equal. */
  sharedLength(node: number, bytes: Buffer, start: number, end: number): number {
    const text = this.bufferOf(node)
    const nameStart = this.startOf(node)
    const nameLength = this.lengthOf(node)
    const left = end - start
    let shared = 0
    for (let at = 0; ; at++) {
      const isNameOver = at === nameLength || text[nameStart + at] === SLASH
      const isLeftOver = at === left || bytes[start + at] === SLASH
      if (isNameOver && isLeftOver) shared = at
      if (at === nameLength || at === left || text[nameStart + at] !== bytes[start + at]) return shared
    }
  }

  /** True if the name matches the filter's levels from `depth` on. The filter may have more levels. */
  matches(node: number, { levels, isOpen }: FilterLevels, depth: number): boolean {
    const text = this.bufferOf(node)
    const end = this.startOf(node) + this.lengthOf(node)
    let matched = depth
    for (let at = this.startOf(node); at <= end; matched++) {
      const next = levelEnd(text, at, end)
      const level = levels[matched]
      if (matched >= levels.length && !isOpen) return false
      if (level !== undefined && level.compare(text, at, next) !== 0) return false
      at = next + 1
    }
    return true
  }

  /** Returns the `hashLevel` of the name's first level. */
  hashOf(node: number, seed: number, multiplier: number): number {
    const start = this.startOf(node)
    const end = levelEnd(this.bufferOf(node), start, start + this.lengthOf(node))
    return hashLevel(this.bufferOf(node), start, end, seed, multiplier)
  }
}

/** A filter's levels without a trailing `#`, which sets `isOpen`. An undefined level is `+`. */
export interface FilterLevels {
  readonly levels: readonly (Buffer | undefined)[]
  readonly isOpen: boolean
}

export function filterLevelsOf(filter: string): FilterLevels {
  const bytes = Buffer.from(filter)
  const levels: (Buffer | undefined)[] = []
  for (let start = 0; start <= bytes.length;) {
    const end = levelEnd(bytes, start, bytes.length)
    const onlyByte = end === start + 1 ? bytes[start] : undefined
    if (onlyByte === HASH && end === bytes.length) return { levels, isOpen: true }
    levels.push(onlyByte === PLUS ? undefined : bytes.subarray(start, end))
    start = end + 1
  }
  return { levels, isOpen: false }
}

export function hashLevel(
  bytes: Buffer,
  start: number,
  end: number,
  seed: number,
  multiplier: number,
): number {
  let hash = seed
  for (let at = start; at < end; at++) {
    hash = Math.imul(hash ^ (bytes[at] as number), multiplier)
    hash ^= hash >>> 15
  }
  return hash
}

export function levelEnd(bytes: Buffer, start: number, length: number): number {
  let end = start
  while (end < length && bytes[end] !== SLASH) end++
  return end
}
