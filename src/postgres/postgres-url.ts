/** Parses PostgreSQL connection URLs. This file does not load `pg`, so that configuration schemas can use it. */
const SSL_MODES = ['disable', 'prefer', 'require', 'verify-ca', 'verify-full'] as const
const SHAPE = /^postgres(?:ql)?:\/\/([^\s:@/?#]+)@([^\s@/?#]+)\/([^\s@/?#]+)(?:\?([^\s#]+))?$/
const SERVERS_MAX = 16

export const POSTGRES_URL_FORMAT = 'postgres://USER@HOST[:PORT][,HOST[:PORT]…]/DATABASE[?sslmode=MODE]'
const MALFORMED = `expected ${POSTGRES_URL_FORMAT}; the password belongs in passwordFile, and certificates in tls`

export interface PostgresUrl {
  readonly user: string
  readonly database: string
  /** In the order in which they are tried. `address` is the host and port as written. */
  readonly servers: readonly { readonly host: string; readonly port: number; readonly address: string }[]
  readonly sslMode: (typeof SSL_MODES)[number] | undefined
  /** True if `target_session_attrs` excludes read-only servers. */
  readonly needsPrimary: boolean
}

/** Throws if the URL is invalid. The error quotes no part of it, because it may contain a password. */
export function parsePostgresUrl(url: string): PostgresUrl {
  const [, user, hosts = '', database = '', query] = SHAPE.exec(url) ?? []
  const addresses = hosts.split(',')
  if (user === undefined || addresses.length > SERVERS_MAX) throw new Error(MALFORMED)
  const parameters = Object.fromEntries(new URLSearchParams(query))
  const { sslmode, target_session_attrs: target = 'any', ...unknown } = parameters
  if (Object.keys(unknown).length > 0)
    throw new Error(`the only parameters are sslmode and target_session_attrs; ${MALFORMED}`)
  const sslMode = SSL_MODES.find(mode => mode === sslmode)
  if (sslMode !== sslmode) throw new Error(`sslmode must be one of ${SSL_MODES.join(', ')}`)
  if (!['any', 'read-write', 'primary'].includes(target))
    throw new Error('target_session_attrs must be any, read-write or primary')
  return {
    user: decode(user),
    database: decode(database),
    servers: addresses.map(parseServer),
    sslMode,
    needsPrimary: target !== 'any',
  }
}

/** Returns why the URL is invalid or contradicts the `tls` key beside it, or undefined if it is usable. */
export function postgresUrlFault(url: string, hasTls: boolean): string | undefined {
  try {
    const { sslMode } = parsePostgresUrl(url)
    const mayBePlain = sslMode === 'disable' || sslMode === 'prefer'
    return mayBePlain && hasTls ? `sslmode=${sslMode} contradicts tls; remove one of them` : undefined
  } catch (error) {
    return (error as Error).message
  }
}

function parseServer(address: string): PostgresUrl['servers'][number] {
  const url = URL.parse(`postgres://${address}`)
  if (url === null || decode(url.hostname) === '') throw new Error(MALFORMED)
  return { host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || 5432), address }
}

function decode(component: string): string {
  if (component.includes('%00') || component.includes('\0')) throw new Error(MALFORMED)
  try {
    return decodeURIComponent(component)
  } catch {
    throw new Error(MALFORMED)
  }
}
