import { GrapevineError } from '../core/errors.ts'

/** A numeric parameter of a simulator command, set by a flag. */
export interface Parameter {
  readonly value: number
  readonly from: number
  readonly to: number
  readonly isWhole: boolean
  /** Help text, including the unit. */
  readonly describe: string
}

type Table = Readonly<Record<string, Parameter>>

/** The parsed value of each parameter in `T`, by name. */
export type ValuesOf<T extends Table> = { readonly [name in keyof T]: number }

/** Defines an integer parameter in [from, to] with the default `value`. */
export function whole(value: number, from: number, to: number, describe: string): Parameter {
  return { value, from, to, isWhole: true, describe }
}

/** Defines a real parameter in [from, to] with the default `value`. */
export function real(value: number, from: number, to: number, describe: string): Parameter {
  return { value, from, to, isWhole: false, describe }
}

/** Converts a name to its flag: `subscriptionsPerClient` becomes `subscriptions-per-client`. */
export function flagOf(name: string): string {
  return name.replaceAll(/[A-Z0-9]+/g, part => `-${part.toLowerCase()}`)
}

/** Parses the flag values in `given` and applies defaults. Adds an error to `faults` for each invalid value. */
export function readParameters<T extends Table>(
  table: T,
  given: ReadonlyMap<string, string>,
  faults: string[],
): ValuesOf<T> {
  const values = Object.entries(table).map(([name, parameter]) => {
    const text = given.get(flagOf(name))
    const value = text === undefined ? parameter.value : numberIn(text, parameter)
    if (value === undefined) {
      const { from, to, isWhole } = parameter
      const range = `${isWhole ? 'a whole number' : 'a number'} from ${shown(from)} to ${shown(to)}`
      faults.push(`--${flagOf(name)}: expected ${range}, got ${text === '' ? 'nothing' : text}`)
    }
    return [name, value ?? parameter.value] as const
  })
  return Object.fromEntries(values) as ValuesOf<T>
}

function numberIn(text: string, { from, to, isWhole }: Parameter): number | undefined {
  if (!(isWhole ? /^(\d+|[1-9]\d{0,2}(,\d{3})+)$/ : /^\d+(\.\d+)?$/).test(text)) return undefined
  const value = Number(text.replaceAll(',', ''))
  return value >= from && value <= to ? value : undefined
}

function shown(value: number): string {
  return value.toLocaleString('en-US', { maximumFractionDigits: 9 })
}

/** Throws CONFIG_INVALID listing all `faults`, if there are any. */
export function refuse(what: string, faults: readonly string[]): void {
  if (faults.length > 0)
    throw new GrapevineError('CONFIG_INVALID', `${what} is invalid: ${faults.join('; ')}`)
}
