/** Rules that involve several keys of the client listeners and their authentication. */
import { collide, labelOf, listenAddresses } from './listen-addresses.ts'
import { credentialSources, type CredentialSourceName, type ListenerConfig } from './listener-schema.ts'
import type { NodeConfig } from './schema.ts'

/** A configuration error. `path` is the dotted key to change. */
export interface ConfigFault {
  readonly path: string
  readonly message: string
}

export type ReportFault = (path: string, message: string) => void

export function checkListeners(config: NodeConfig, report: ReportFault): void {
  checkPorts(config, report)
  checkTls(config, report)
  const { listeners } = config.mqtt
  for (const [index, { name, tls, auth }] of listeners.entries()) {
    const fault = (message: string): void => report('mqtt.listeners', `${name}: ${message}`)
    if (listeners.findIndex(other => other.name === name) < index) fault('duplicate name')
    if (tls?.clientCrlFile !== undefined && tls.clientCaFile === undefined)
      fault('tls.clientCaFile: is required with clientCrlFile')
    if (new Set(auth.order).size < (auth.order?.length ?? 0)) fault('auth.order: lists a source twice')
  }
}

/**
 * Reports listeners that would refuse every client. The top-level listeners are reported only if no entry of
 * `mqtt.listeners` accepts clients either.
 */
export function entryFaults(config: NodeConfig): ConfigFault[] {
  if (!hasClientListener(config)) return []
  const { auth, mqtt } = config
  const closed = mqtt.listeners.filter(({ tls, auth: own }) => {
    return !(own.anonymous ?? auth.anonymous) && !hasUsers(config, own.order ?? auth.order, tls)
  })
  if (
    closed.length === mqtt.listeners.length &&
    !auth.anonymous &&
    !hasUsers(config, credentialSources, mqtt.tls)
  )
    return [
      {
        path: 'auth.anonymous',
        message:
          'nobody could connect: no authentication source is configured; set auth.passwordFile or auth.scram.file, ' +
          'or set auth.anonymous to true to accept every client that reaches the MQTT port',
      },
    ]
  return closed.map(({ name }) => ({
    path: 'mqtt.listeners',
    message: `${name}: nobody could connect to this listener; set its auth.anonymous to true, or list a configured source in its auth.order`,
  }))
}

export function hasClientListener({ mqtt: { enabled, tls, ws, wss, listeners } }: NodeConfig): boolean {
  return enabled || [tls, ws, wss, ...listeners].some(({ port }) => port !== undefined)
}

/** Maps each authentication source except `certificate` to the setting that enables it; undefined if unset. */
export function givenSources({
  auth,
}: NodeConfig): Readonly<Record<Exclude<CredentialSourceName, 'certificate'>, unknown>> {
  const { jwt, passwordFile, http } = auth
  return {
    jwt: jwt.secretFile ?? jwt.publicKeyFile ?? jwt.jwks,
    directory: auth.directory || undefined,
    postgres: auth.postgres.url,
    passwordFile,
    http: http.url,
  }
}

function hasUsers(
  config: NodeConfig,
  order: readonly CredentialSourceName[],
  tls: ListenerConfig['tls'] | NodeConfig['mqtt']['tls'],
): boolean {
  const given = { ...givenSources(config), certificate: tls?.clientCaFile }
  return config.auth.scram.file !== undefined || order.some(name => given[name] !== undefined)
}

function checkPorts(config: NodeConfig, report: ReportFault): void {
  const addresses = listenAddresses(config)
  for (const [index, later] of addresses.entries())
    for (const earlier of addresses.slice(0, index).filter(other => collide(other, later)))
      report(
        later.path,
        `${later.name === undefined ? '' : `${later.name}: `}${later.port} is also ${labelOf(earlier)}; ` +
          'two listeners cannot share a port; choose another',
      )
}

function checkTls({ mqtt: { tls, wss } }: NodeConfig, report: ReportFault): void {
  if (tls.clientCrlFile !== undefined && tls.clientCaFile === undefined)
    return report('mqtt.tls.clientCaFile', 'is required with clientCrlFile')
  const user = tls.port !== undefined ? 'mqtt.tls.port' : wss.port !== undefined ? 'mqtt.wss.port' : undefined
  if (user === undefined) return
  for (const key of ['certFile', 'keyFile'] as const)
    if (tls[key] === undefined) report(`mqtt.tls.${key}`, `${user} is set, so a PEM file is required`)
}
