/** Parses JSON, and validates it with type guards where zod is not available. Undeclared fields are always allowed. */

export type Fields = Readonly<Record<string, unknown>>

/** Returns undefined if the text is not JSON. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** True for an array too. */
export function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null
}

export function isMapping(value: unknown): value is Fields {
  return isObject(value) && !Array.isArray(value)
}

export function isDeeperThan(value: unknown, levels: number): boolean {
  if (!isObject(value)) return false
  if (levels === 0) return true
  for (const inner of Array.isArray(value) ? value : Object.values(value))
    if (isDeeperThan(inner, levels - 1)) return true
  return false
}

/** Depends on the order of the keys, so it suits values that come from the same schema. */
export function isSameJson(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) === JSON.stringify(b)
}

type Guard<T> = (value: unknown) => value is T

type Shape = Readonly<Record<string, Guard<unknown>>>

type FieldsOf<S extends Shape> = { readonly [Name in keyof S]: S[Name] extends Guard<infer T> ? T : never }

export const isString = (value: unknown): value is string => typeof value === 'string'
export const isNumber = (value: unknown): value is number => typeof value === 'number'
export const isBoolean = (value: unknown): value is boolean => typeof value === 'boolean'
export const isFiniteNumber = (value: unknown): value is number => Number.isFinite(value)
export const isInteger = (value: unknown): value is number => Number.isSafeInteger(value)
export const isCount = (value: unknown): value is number => isInteger(value) && value >= 0

export function oneOf<const T>(...allowed: readonly T[]): Guard<T> {
  return (value): value is T => allowed.includes(value as T)
}

export function where<T>(guard: Guard<T>, condition: (value: T) => boolean): Guard<T> {
  return (value): value is T => guard(value) && condition(value)
}

export function optional<T>(guard: Guard<T>): Guard<T | undefined> {
  return value => value === undefined || guard(value)
}

export function listOf<T>(guard: Guard<T>, lengthMax = Infinity): Guard<T[]> {
  return (value): value is T[] => Array.isArray(value) && value.length <= lengthMax && value.every(guard)
}

export function objectOf<S extends Shape>(shape: S): Guard<FieldsOf<S>> {
  const guards = Object.entries(shape)
  return (value): value is FieldsOf<S> => isObject(value) && guards.every(([name, is]) => is(value[name]))
}

/** Returns the declared fields, or undefined if any of them is invalid. */
export function requiredFields<S extends Shape>(value: unknown, shape: S): FieldsOf<S> | undefined {
  const fields = validFields(value, shape)
  return Object.keys(shape).every(name => name in fields) ? (fields as FieldsOf<S>) : undefined
}

/** Returns the declared fields that are valid, and omits the others. */
export function validFields<S extends Shape>(value: unknown, shape: S): Partial<FieldsOf<S>> {
  if (!isObject(value)) return {}
  const names = Object.keys(shape).filter(name => shape[name]?.(value[name]))
  return Object.fromEntries(names.map(name => [name, value[name]])) as Partial<FieldsOf<S>>
}
