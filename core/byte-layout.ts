/** Declares a binary format once, and derives its encoder, its decoder and the type of its values. */
import { ByteReader } from './byte-reader.ts'
import { ByteWriter } from './byte-writer.ts'

export interface Layout<T> {
  write(this: void, writer: ByteWriter, value: T): void
  /** Throws on invalid input, so it belongs within `ByteReader.readAll`. */
  read(this: void, reader: ByteReader): T
}

export type ValueOf<L> = L extends Layout<infer T> ? T : never

export type Fields = Readonly<Record<string, Layout<unknown>>>

/** A field that may be undefined may also be omitted. */
export type Struct<F extends Fields> = { readonly [K in keyof F]?: ValueOf<F[K]> } & {
  readonly [K in keyof F as undefined extends ValueOf<F[K]> ? never : K]: ValueOf<F[K]>
}

/** Returns the bytes of `value`, after any header that `writer` already holds. */
export function encode<T>(layout: Layout<T>, value: T, writer = new ByteWriter()): Uint8Array {
  layout.write(writer, value)
  return writer.bytes()
}

/** Returns undefined if the input is malformed or not fully consumed. */
export function decode<T>(layout: Layout<T>, bytes: Uint8Array): T | undefined {
  return new ByteReader(bytes).readAll(layout.read)
}

/** Returns the layout that `ByteReader` and `ByteWriter` both have a method for. */
function number(method: 'uint8' | 'uint16' | 'uint32' | 'uint64' | 'double'): Layout<number> {
  return { read: reader => reader[method](), write: (writer, value) => writer[method](value) }
}

export const uint8 = number('uint8')
export const uint16 = number('uint16')
export const uint32 = number('uint32')
export const uint64 = number('uint64')
export const double = number('double')

/** A double that must be a safe integer of at least `min`. */
export function integer(min: number): Layout<number> {
  return { ...double, read: reader => reader.integer(min) }
}

export const flag: Layout<boolean> = {
  read: reader => reader.uint8() === 1,
  write: (writer, value) => writer.uint8(Number(value)),
}

export const text: Layout<string> = {
  read: reader => reader.text(),
  write: (writer, value) => writer.text(value),
}

/** All remaining bytes, read as a view into the input. */
export const rest: Layout<Uint8Array> = {
  read: reader => reader.rest(),
  write: (writer, value) => writer.raw(value),
}

/** The fields in the order of their declaration. */
export function struct<F extends Fields>(fields: F): Layout<Struct<F>> {
  const entries = Object.entries(fields)
  return {
    read(reader) {
      const value: Record<string, unknown> = {}
      for (const [name, field] of entries) value[name] = field.read(reader)
      return value as Struct<F>
    },
    write(writer, value: Record<string, unknown>) {
      for (const [name, field] of entries) field.write(writer, value[name])
    },
  }
}

/** Items up to the end of the input or, with `count`, after their number. */
export function list<T>(item: Layout<T>, count?: Layout<number>): Layout<readonly T[]> {
  return {
    read: reader => reader.list(item.read, count?.read(reader)),
    write(writer, items) {
      count?.write(writer, items.length)
      writer.list(items, item.write)
    },
  }
}

/** Like `list(uint32, count)`, as a typed array. */
export function words(count?: Layout<number>): Layout<Uint32Array> {
  const numbers = list(uint32, count)
  return {
    read: reader => Uint32Array.from(numbers.read(reader)),
    write: (writer, value) => numbers.write(writer, [...value]),
  }
}

/** A last field, which is absent if the input ends before it. */
export function optional<T>(field: Layout<T>): Layout<T | undefined> {
  return {
    read: reader => (reader.isAtEnd ? undefined : field.read(reader)),
    write(writer, value) {
      if (value !== undefined) field.write(writer, value)
    },
  }
}
