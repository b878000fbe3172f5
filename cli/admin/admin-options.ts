import type { Argv } from 'yargs'
import { toHttpUrl } from '../../src/config/host-port.ts'
import { parseQuantity, quantityForms, type Unit } from '../../src/config/quantity.ts'
import { AdminClient } from './admin-client.ts'
import { UsageError } from '../errors.ts'
import { JSON_OPTION, TEXT } from '../common-options.ts'
import { io } from '../io.ts'

/** Options shared by the admin commands. */
export interface AdminArguments {
  readonly admin: string
  readonly token?: string | undefined
  readonly json: boolean
}

export function addAdminOptions<T>(yargs: Argv<T>): Argv<T & AdminArguments> {
  return yargs
    .option('admin', {
      ...TEXT,
      default: 'http://127.0.0.1:8080',
      describe: 'admin URL of any node, or host:port',
    })
    .option('token', {
      ...TEXT,
      describe: 'operator or viewer token for the admin API; defaults to GRAPEVINE_ADMIN__TOKEN',
    })
    .option('json', JSON_OPTION)
}

/** Returns a client for the node given by `--admin`. Throws a UsageError if that is neither a URL nor host:port. */
export function adminClient({ admin, token }: AdminArguments): AdminClient {
  const url = toHttpUrl(admin)
  if (!/^https?:\/\/[^/]/.test(url) || !URL.canParse(url)) {
    throw new UsageError(`--admin ${admin} is not a URL or host:port; example: 127.0.0.1:8080`)
  }
  return new AdminClient(url, token ?? io().env['GRAPEVINE_ADMIN__TOKEN'])
}

/** Parses an integer from `min` to `max`. Throws a UsageError that names the flag. */
export function wholeNumber(flag: string, text: string, min: number, max: number): number {
  const value = /^\d{1,15}$/.test(text) ? Number(text) : NaN
  if (value >= min && value <= max) return value
  throw new UsageError(`--${flag} must be a whole number from ${min} to ${max}, got "${text}"`)
}

/** Like `wholeNumber`, for a duration or size. A plain number, the bounds and the result are in `unit`. */
export function quantity(flag: string, text: string, unit: Unit, min: number, max: number): number {
  const value = /^\d+$/.test(text) ? Number(text) : parseQuantity(text, unit)
  if (value === undefined) throw new UsageError(`--${flag} must be ${quantityForms(unit)}, got "${text}"`)
  if (value >= min && value <= max) return value
  throw new UsageError(`--${flag} must be a whole number from ${min} to ${max} ${unit}, got "${text}"`)
}
