/** Maps field names to the keys of stored or transmitted JSON, so that renaming a field does not change the format. */

export interface JsonFormat<T> {
  /** Returns the value to pass to `JSON.stringify`. */
  toJson(value: T): object
  /** Takes a result of `JSON.parse`, and does not validate it. */
  fromJson(json: object): T
}

/** For every field, its JSON key. A field that holds objects also names their format. */
type JsonKeys<T> = {
  readonly [Field in keyof T]-?: string | readonly [key: string, format: JsonFormat<NonNullable<T[Field]>>]
}

type Renames = Map<string, { readonly name: string; readonly format: JsonFormat<unknown> | undefined }>

/** Unknown keys, which a newer release may have written, are kept as they are. */
export function objectFormat<T extends object>(keys: JsonKeys<T>): JsonFormat<T> {
  const byField: Renames = new Map()
  const byKey: Renames = new Map()
  for (const [field, entry] of Object.entries<string | readonly [string, JsonFormat<unknown>]>(keys)) {
    const [key, format] = typeof entry === 'string' ? [entry] : entry
    byField.set(field, { name: key, format })
    byKey.set(key, { name: field, format })
  }
  return {
    toJson: value => convert(value, byField, 'toJson'),
    fromJson: json => convert(json, byKey, 'fromJson') as T,
  }
}

/** Like `objectFormat`, but lists only the fields whose key differs from their name. */
export function partialFormat<T extends object>(keys: Partial<JsonKeys<T>>): JsonFormat<T> {
  return objectFormat(keys as JsonKeys<T>)
}

export function listFormat<T>(item: JsonFormat<T>): JsonFormat<readonly T[]> {
  return {
    toJson: values => values.map(value => item.toJson(value)),
    fromJson: json => (json as object[]).map(value => item.fromJson(value)),
  }
}

function convert(source: object, renames: Renames, direction: 'toJson' | 'fromJson'): object {
  const result: Record<string, unknown> = {}
  for (const name of Object.keys(source)) {
    const value = (source as Record<string, unknown>)[name]
    if (value === undefined || name === '__proto__') continue
    const rename = renames.get(name)
    const format = rename?.format
    const isNested = format !== undefined && typeof value === 'object' && value !== null
    result[rename?.name ?? name] = isNested ? format[direction](value) : value
  }
  return result
}
