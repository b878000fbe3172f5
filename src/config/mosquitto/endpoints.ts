/** Determines the addresses on which Mosquitto listens, and which clients it accepts on each. */
import { isDeepStrictEqual } from 'node:util'
import { collide } from '../listen-addresses.ts'
import { bindAddress, type BindAddress } from './bind-address.ts'
import type { Conf, ConfListener, Directive, FilePlugin, Section } from './parse-conf.ts'
import type { Place, Report } from './report.ts'

const TLS_OPTIONS = [
  'certfile',
  'keyfile',
  'cafile',
  'capath',
  'crlfile',
  'require_certificate',
  'use_identity_as_username',
]

interface TlsFiles {
  readonly certFile: string
  readonly keyFile: string
  readonly chainFile?: string
  readonly clientCaFile?: string
  readonly clientCrlFile?: string
}

export interface Admission {
  /** The authentication source that verifies the user name. */
  readonly source: 'certificate' | 'passwordFile' | 'none'
  readonly anonymous: boolean
}

/** One MQTT listener with every setting resolved. */
export interface Endpoint extends BindAddress, Admission {
  readonly at: Place
  readonly port: number
  readonly isWebSocket: boolean
  readonly tls: TlsFiles | undefined
  readonly caPath: Directive | undefined
  readonly passwordFile: Directive | undefined
  readonly aclFile: Directive | undefined
  readonly connectionsMax: number | undefined
  readonly topicAliasMax: number | undefined
  readonly isProxied: boolean
}

/**
 * Returns the listeners that Grapevine will open, with their settings resolved. `start` is the position that is reported for a
 * default listener that has no line in the file.
 */
export function endpointsOf(conf: Conf, start: Place, report: Report): Endpoint[] {
  const isLocalOnly = conf.listeners.length === 0 && conf.defaultListener.at === undefined
  const endpoints = activeListeners(conf, isLocalOnly, report).flatMap(listener => {
    const at = listener.at ?? listener.options.values().next().value ?? start
    if (listener.port === 0)
      report.note(at, 'ignored with its options; Grapevine does not listen on Unix sockets')
    else if (listener.options.get('protocol')?.value === 'http_api')
      report.note(at, 'ignored with its options; the admin API replaces protocol http_api')
    else return [endpointOf(listener, at, conf.global, isLocalOnly, report)]
    return []
  })
  return withoutUnusable(withDualStack(endpoints, report), report)
}

function activeListeners(conf: Conf, isLocalOnly: boolean, report: Report): readonly ConfListener[] {
  const { defaultListener, listeners } = conf
  const options = [...defaultListener.options.values()]
  if (isLocalOnly) {
    report.note(
      undefined,
      'no listener is declared, so Grapevine listens on 127.0.0.1:1883 only (not on the IPv6 loopback address)',
    )
    return [{ ...defaultListener, host: '127.0.0.1' }]
  }
  if (defaultListener.at !== undefined) return [defaultListener, ...listeners]
  // Depending on the option and the version, Mosquitto rejects an option before the first listener, ignores it or applies it to port 1883.
  const misplaced =
    'precedes the first listener line of its file; move it below the listener that it is meant for'
  for (const option of options) {
    if (isInert(option)) report.note(option, `ignored; it ${misplaced}`)
    else report.fault(option, misplaced)
  }
  for (const { at } of defaultListener.plugins) report.fault(at, misplaced)
  return listeners
}

/** True if ignoring a misplaced option cannot admit clients that its author meant to refuse. */
function isInert({ name, value }: Directive): boolean {
  if (name === 'max_connections') return Number(value) <= 0
  if (name === 'listener_allow_anonymous') return false
  return ['allow_anonymous', 'max_topic_alias'].includes(name) || value === false || value === 'mqtt'
}

function endpointOf(
  listener: ConfListener,
  at: Place,
  global: Section,
  isLocalOnly: boolean,
  report: Report,
): Endpoint {
  const { port, options } = listener
  const tls = tlsOf(listener, report)
  const passwordFile = accessFile('password_file', [global, listener], report)
  const isCertificateUser = tls !== undefined && options.get('use_identity_as_username')?.value === true
  // In Mosquitto, these two directives set the same flag of a listener. If they disagree, the conversion uses the stricter one.
  const own = ['allow_anonymous', 'listener_allow_anonymous'].flatMap(name => options.get(name)?.value ?? [])
  const anonymous =
    own.length > 0 ? own.every(Boolean) : (global.options.get('allow_anonymous')?.value ?? isLocalOnly)
  const connectionsMax = Number(options.get('max_connections')?.value ?? 0)
  const topicAliasMax = options.get('max_topic_alias')?.value
  const proxy = options.get('enable_proxy_protocol')
  if (proxy !== undefined)
    report.note(
      proxy,
      'every address is trusted to send a PROXY header (version 1 or 2); narrow proxyProtocol to your load balancers',
    )
  return {
    at,
    port,
    ...bindAddress(listener, at, report),
    isWebSocket: options.get('protocol')?.value === 'websockets',
    tls,
    caPath: options.get('capath'),
    source: isCertificateUser ? 'certificate' : passwordFile === undefined ? 'none' : 'passwordFile',
    anonymous: !isCertificateUser && anonymous === true,
    passwordFile: isCertificateUser ? undefined : passwordFile,
    aclFile: accessFile('acl_file', [global, listener], report),
    connectionsMax: connectionsMax > 0 ? connectionsMax : undefined,
    topicAliasMax: topicAliasMax === undefined ? undefined : Number(topicAliasMax),
    isProxied: proxy !== undefined,
  }
}

function tlsOf({ options }: ConfListener, report: Report): TlsFiles | undefined {
  const [cert, key, ca, caPath, crl, required, identity] = TLS_OPTIONS.map(name =>
    options.get(name)?.value === false ? undefined : options.get(name),
  )
  if (cert === undefined || key === undefined) {
    const stray = cert ?? key ?? required ?? identity ?? ca ?? caPath ?? crl
    if (stray !== undefined)
      report.fault(
        stray,
        'needs both certfile and keyfile on the same listener; without them the port has no TLS',
      )
    return undefined
  }
  const files = { certFile: String(cert.value), keyFile: String(key.value) }
  if (required === undefined) {
    if (identity !== undefined)
      report.fault(identity, 'needs require_certificate true; without it Mosquitto refuses every client')
    for (const unused of [caPath, crl])
      if (unused !== undefined)
        report.note(unused, 'ignored; no client certificate is checked without require_certificate true')
    // Mosquitto completes the server's chain from `cafile`. With client certificates, `clientCaFile` does that too.
    return { ...files, ...(ca && { chainFile: String(ca.value) }) }
  }
  if (ca === undefined) {
    report.fault(caPath ?? required, 'Grapevine needs the client CAs in one PEM file; name it with cafile')
    return files
  }
  if (caPath !== undefined) report.note(caPath, 'ignored; only the CAs in cafile are trusted')
  return { ...files, clientCaFile: String(ca.value), ...(crl && { clientCrlFile: String(crl.value) }) }
}

/** The password or ACL file of a listener, whether a directive or a plugin names it. */
function accessFile(
  option: FilePlugin['option'],
  sections: readonly Section[],
  report: Report,
): Directive | undefined {
  const files = sections.flatMap(({ options }) => options.get(option) ?? [])
  for (const plugin of sections.flatMap(({ plugins }) => [...plugins])) {
    if (plugin.option !== option) continue
    if (plugin.path === undefined) report.fault(plugin.at, `plugin_opt_${option} is missing`)
    else files.push(plugin.path)
  }
  return onlyFile(files, report)
}

/** Returns the first of `files`, and reports any other that has a different path. */
export function onlyFile(files: readonly Directive[], report: Report): Directive | undefined {
  const [first] = files
  for (const other of files) {
    if (first === undefined || other.value === first.value) continue
    const where = `${first.file} line ${first.line}`
    report.fault(
      other,
      `differs from ${where}; Grapevine has one password file and one ACL file for all listeners`,
    )
  }
  return first
}

/** Merges `0.0.0.0` and `::` listeners with equal settings. Reports port clashes and any IPv6-only `::` listener left unmerged. */
function withDualStack(endpoints: readonly Endpoint[], report: Report): Endpoint[] {
  const settings = ({ passwordFile, aclFile, caPath, ...endpoint }: Endpoint): unknown => ({
    ...endpoint,
    at: 0,
    host: 0,
    isIpv6Only: 0,
    passwordFile: passwordFile?.value,
    aclFile: aclFile?.value,
    caPath: caPath?.value,
  })
  const merged = new Set<Endpoint>()
  for (const endpoint of endpoints.filter(({ isIpv6Only }) => isIpv6Only)) {
    const twin = endpoints.find(
      other => other.host === '0.0.0.0' && isDeepStrictEqual(settings(other), settings(endpoint)),
    )
    if (twin !== undefined) merged.add(twin)
    else
      report.fault(
        endpoint.at,
        'accepts IPv6 only, but Grapevine also accepts IPv4 on ::; name a specific IPv6 address, or accept both',
      )
  }
  const result = endpoints.filter(endpoint => !merged.has(endpoint))
  for (const [index, endpoint] of result.entries()) {
    const earlier = result.slice(0, index).find(other => collide(other, endpoint))
    if (earlier !== undefined)
      report.fault(endpoint.at, `uses the same port as ${earlier.at.file} line ${earlier.at.line}`)
  }
  return result
}

/** Drops listeners that refuse every client, since Grapevine does not start with one in `mqtt.listeners`. Keeps all if none is usable. */
function withoutUnusable(endpoints: readonly Endpoint[], report: Report): Endpoint[] {
  const usable = endpoints.filter(({ source, anonymous }) => anonymous || source !== 'none')
  const outcome =
    usable.length > 0 ? 'it is ignored' : 'set auth.passwordFile or auth.anonymous before starting Grapevine'
  for (const endpoint of endpoints)
    if (!usable.includes(endpoint))
      report.note(endpoint.at, `Mosquitto refuses every client on this listener; ${outcome}`)
  return usable.length > 0 ? usable : [...endpoints]
}
