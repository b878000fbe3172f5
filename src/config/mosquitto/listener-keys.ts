/** Maps endpoints to configuration keys: `mqtt`, `mqtt.tls`, `mqtt.ws` and `mqtt.wss` where possible, otherwise `mqtt.listeners`. */
import { isDeepStrictEqual } from 'node:util'
import type { z } from 'zod'
import type { listenerSchema } from '../listener-schema.ts'
import { configSchema } from '../schema.ts'
import type { Admission, Endpoint } from './endpoints.ts'
import type { Report } from './report.ts'

type Listener = z.input<typeof listenerSchema>

export type Values = Map<string, unknown>

const ANY_ADDRESS = ['0.0.0.0/0', '::/0']
const NOBODY: Admission = { source: 'none', anonymous: false }

export function setListeners(values: Values, endpoints: readonly Endpoint[], report: Report): void {
  const isAllProxied = endpoints.length > 0 && endpoints.every(({ isProxied }) => isProxied)
  // Only an entry of `mqtt.listeners` can have a connection limit or a PROXY setting of its own.
  const simple = endpoints.filter(
    ({ connectionsMax, isProxied }) =>
      (connectionsMax === undefined || endpoints.length === 1) && isProxied === isAllProxied,
  )
  const plain = simple.filter(({ tls, isWebSocket }) => tls === undefined && !isWebSocket)
  const main = plain.find(({ source }) => source === 'passwordFile') ?? plain[0]
  const shared = main ?? NOBODY
  values.set('auth.anonymous', shared.anonymous)
  // If the main listener does not use the password file, leave that source out of `auth.order`. The list cannot be empty, so it gets
  // `certificate`, which has no effect without mTLS.
  if (shared.source === 'none' && values.has('auth.passwordFile')) values.set('auth.order', ['certificate'])
  if (isAllProxied) values.set('mqtt.proxyProtocol', [...ANY_ADDRESS])
  if (main === undefined) values.set('mqtt.enabled', false)

  const others: Listener[] = []
  let sharedTls: Endpoint['tls']
  for (const endpoint of endpoints) {
    const { host, port, tls, isWebSocket } = endpoint
    const section = isWebSocket ? (tls ? 'mqtt.wss' : 'mqtt.ws') : tls ? 'mqtt.tls' : 'mqtt'
    const isFree = section === 'mqtt' ? endpoint === main : !values.has(`${section}.port`)
    const hasSharedTls = tls === undefined || isDeepStrictEqual(tls, sharedTls ?? tls)
    if (!(isFree && hasSharedTls && simple.includes(endpoint) && admitsAs(endpoint, shared))) {
      others.push(listenerOf(endpoint, others, shared, isAllProxied))
      continue
    }
    values.set(`${section}.host`, host).set(`${section}.port`, port)
    if (isWebSocket) values.set(`${section}.path`, '*')
    sharedTls ??= tls
    for (const [key, file] of Object.entries(tls ?? {})) values.set(`mqtt.tls.${key}`, file)
  }
  if (others.length > 0) values.set('mqtt.listeners', others)
  moveOwnPorts(values, endpoints, report)
}

/** True if the top-level `auth` keys, set for `shared`, admit exactly the clients that `endpoint` admits. */
function admitsAs({ source, anonymous, tls }: Endpoint, shared: Admission): boolean {
  // Setting `mqtt.tls.clientCaFile` would make an anonymous top-level port without a password file refuse clients that send a user name.
  if (source === 'certificate') return shared.source !== 'none' || !shared.anonymous
  return source === shared.source && anonymous === shared.anonymous && tls?.clientCaFile === undefined
}

function listenerOf(
  endpoint: Endpoint,
  earlier: readonly Listener[],
  shared: Admission,
  isAllProxied: boolean,
): Listener {
  const { host, port, tls, source, anonymous, connectionsMax } = endpoint
  const count = earlier.filter(other => other.port === port).length
  const hasSharedAuth = source !== 'certificate' && admitsAs(endpoint, shared)
  return {
    name: count === 0 ? `port-${port}` : `port-${port}-${count + 1}`,
    host,
    port,
    ...(endpoint.isWebSocket && { ws: { path: '*' } }),
    ...(tls && { tls }),
    ...(!hasSharedAuth && { auth: { anonymous, order: source === 'none' ? [] : [source] } }),
    ...(connectionsMax !== undefined && { connectionsMax: Math.min(connectionsMax, 10_000_000) }),
    ...(endpoint.isProxied && !isAllProxied && { proxyProtocol: [...ANY_ADDRESS] }),
  }
}

/** Moves the admin and mesh ports if a client listener uses their default; 8080 is a common WebSocket port. */
function moveOwnPorts(values: Values, endpoints: readonly Endpoint[], report: Report): void {
  const defaults = configSchema.parse({})
  const taken = new Set(endpoints.map(({ port }) => port))
  for (const section of ['admin', 'mesh'] as const) {
    let { port } = defaults[section]
    const occupant = endpoints.find(endpoint => endpoint.port === port)
    while (taken.has(port)) port++
    taken.add(port)
    if (occupant === undefined) continue
    values.set(`${section}.port`, port)
    report.note(
      occupant.at,
      `${occupant.port} is the default of ${section}.port, which is set to ${port} instead`,
    )
  }
}
