/** Turns the censuses of a run into series, and finds those that still grow. */
import { allowances } from './allowances.ts'
import { type Census, type Place, PLACES, type Size } from './census.ts'
import { growthOf } from './growth.ts'

export type Unit = keyof Size | 'ms'

export interface Series {
  readonly name: string
  readonly unit: Unit
  /** One value per census. */
  readonly values: readonly number[]
  /** See `growthOf`. */
  readonly growth: number
}

export interface AllowedState {
  readonly name: string
  readonly place: Place
  readonly rule: string
  /** Bytes per census. */
  readonly values: readonly number[]
  readonly limits: readonly number[]
  readonly isExceeded: boolean
}

export interface Verdict {
  readonly figures: readonly Series[]
  /** The largest growth comes first. */
  readonly growingClasses: readonly (Series & { readonly place: Place })[]
  readonly allowed: readonly AllowedState[]
  readonly isBounded: boolean
}

/** A rise of at most this much is not growth. For example, revision numbers and node ids gain digits. */
const RESOLUTION = { count: 2, bytes: 64, ms: 2 }
const RESOLUTION_SHARE = 0.02

export function judge(censuses: readonly Census[]): Verdict {
  const series = (name: string, unit: Unit, read: (census: Census) => number): Series => {
    const values = censuses.map(read)
    const resolution = Math.max(RESOLUTION[unit], RESOLUTION_SHARE * (values.at(-1) ?? 0))
    return { name, unit, values, growth: growthOf(values, resolution) }
  }
  const total = (name: string, place: Place, unit: keyof Size): Series =>
    series(name, unit, census => sum(census, place, unit, className => !isAllowed(place, className)))
  const figures = [
    total('heap', 'heap', 'bytes'),
    total('rows on disk', 'disk', 'count'),
    total('bytes on disk', 'disk', 'bytes'),
    total('keys in etcd', 'etcd', 'count'),
    total('bytes per migration', 'migration', 'bytes'),
    series('time per migration', 'ms', ({ migrationMs }) => migrationMs),
  ]
  const growingClasses = PLACES.flatMap(place =>
    [...(censuses.at(-1)?.[place].keys() ?? [])]
      .filter(name => !isAllowed(place, name))
      .flatMap(name => {
        const both = (['count', 'bytes'] as const).map(unit =>
          series(name, unit, census => census[place].get(name)?.[unit] ?? 0),
        )
        const growing = both.find(({ growth }) => growth > 0)
        return growing === undefined ? [] : { ...growing, place }
      })
      .sort((a, b) => b.unit.localeCompare(a.unit) || b.growth - a.growth),
  )
  const allowed = allowances.map(({ name, place, classes, rule, limit }) => {
    const values = censuses.map(census => sum(census, place, 'bytes', className => classes.test(className)))
    const limits = censuses.map(limit)
    return {
      name,
      place,
      rule,
      values,
      limits,
      isExceeded: values.some((value, i) => value > (limits[i] as number)),
    }
  })
  const isBounded =
    figures.every(({ growth }) => growth === 0) &&
    growingClasses.length === 0 &&
    !allowed.some(({ isExceeded }) => isExceeded)
  return { figures, growingClasses, allowed, isBounded }
}

function isAllowed(place: Place, className: string): boolean {
  return allowances.some(allowance => allowance.place === place && allowance.classes.test(className))
}

function sum(
  census: Census,
  place: Place,
  unit: keyof Size,
  includes: (className: string) => boolean,
): number {
  return [...census[place]].reduce((total, [name, size]) => total + (includes(name) ? size[unit] : 0), 0)
}
