import { X509Certificate } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import type { Argv } from 'yargs'
import { decodePem } from '../../core/decode-text.ts'
import { errorMessage, systemErrorCode } from '../../core/errors.ts'
import { parseCertificates } from '../../core/pem-certificates.ts'
import { toHttpUrl } from '../../src/config/host-port.ts'
import { parseQuantity, quantityForms, type Unit } from '../../src/config/quantity.ts'
import { AdminClient } from './admin-client.ts'
import { containerNode } from './container-node.ts'
import { UsageError } from '../errors.ts'
import { JSON_OPTION, TEXT } from '../define-command.ts'
import { io } from '../io.ts'

const DEFAULT_ADDRESS = '127.0.0.1:8080'

/** Options shared by the admin commands. */
export interface AdminArguments {
  readonly admin?: string | undefined
  readonly 'admin-ca'?: string | undefined
  readonly token?: string | undefined
  readonly json: boolean
}

export function addAdminOptions<T>(yargs: Argv<T>): Argv<T & AdminArguments> {
  return yargs
    .option('admin', {
      ...TEXT,
      default: io().env['GRAPEVINE_ADMIN_URL'] || undefined,
      defaultDescription: JSON.stringify(DEFAULT_ADDRESS),
      describe:
        'admin URL of any node, or host:port, which means HTTPS if a CA is given; GRAPEVINE_ADMIN_URL sets the default',
    })
    .option('admin-ca', {
      ...TEXT,
      describe: 'PEM file of the CA that verifies HTTPS admin ports; defaults to GRAPEVINE_ADMIN_CA',
    })
    .option('token', {
      ...TEXT,
      describe: 'operator or viewer token for the admin API; defaults to GRAPEVINE_ADMIN__TOKEN',
    })
    .option('json', JSON_OPTION)
    .middleware(async (argv: { admin?: string | undefined; token?: string | undefined }) => {
      // The container's token is never sent to an address that the user has given.
      const node = argv.admin === undefined ? await containerNode() : undefined
      if (node === undefined) return
      argv.admin = node.url
      argv.token ??= io().env['GRAPEVINE_ADMIN__TOKEN'] ?? node.token
    })
}

/** Returns a client for the node given by `--admin`. Throws a UsageError if that is neither a URL nor host:port. */
export function adminClient({
  admin = DEFAULT_ADDRESS,
  token,
  'admin-ca': caFlag,
}: AdminArguments): AdminClient {
  const caFile = caFlag ?? (io().env['GRAPEVINE_ADMIN_CA'] || undefined)
  const ca =
    caFile === undefined
      ? undefined
      : readCa(caFlag === undefined ? 'GRAPEVINE_ADMIN_CA' : '--admin-ca', caFile)
  const url = toHttpUrl(admin, ca !== undefined)
  if (!/^https?:\/\/[^/]/.test(url) || !URL.canParse(url)) {
    throw new UsageError(`--admin ${admin} is not a URL or host:port; example: 127.0.0.1:8080`)
  }
  return new AdminClient(url, token ?? io().env['GRAPEVINE_ADMIN__TOKEN'], ca)
}

/** Returns the contents of a PEM file of certificates. Throws a UsageError that names `source`, the setting that gave the path. */
export function readCa(source: string, file: string): string {
  let fault = 'is not a certificate'
  try {
    if (!statSync(file).isFile()) throw new Error('it is not a regular file')
    const pem = decodePem(readFileSync(file))
    if (parseCertificates(pem, X509Certificate).length > 0) return pem
  } catch (error) {
    const code = systemErrorCode(error)
    if (code === undefined) throw new UsageError(`${source}: ${file} cannot be used: ${errorMessage(error)}`)
    fault = `cannot be read (${code})`
  }
  throw new UsageError(`${source}: ${file} ${fault}; give a PEM file that begins with BEGIN CERTIFICATE`)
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
