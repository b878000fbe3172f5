/** Converts `connection` blocks to connectors. An unconvertible bridge is safe to omit, so it causes a warning, not an error. */
import { hostname } from 'node:os'
import { connectorSchema } from '../../connectors/types/connector-types.ts'
import { isStateTopic } from '../../connectors/types/mqtt-types.ts'
import { errorMessage } from '../../../core/errors.ts'
import { bridgeStateTopic } from '../../../core/ports/bridges.ts'
import { bridgeTopics } from './bridge-topics.ts'
import type { Values } from './listener-keys.ts'
import type { Conf, ConfBridge, Directive } from './parse-conf.ts'
import type { Report } from './report.ts'
import { boolean, integer, oneOf, withoutComment, words, type Value } from './value-syntax.ts'

const SECRETS_DIR = './grapevine-secrets'

const NAME_LENGTH_MAX = 64

const ALIASES: Readonly<Record<string, string>> = {
  addresses: 'address',
  clientid: 'remote_clientid',
  username: 'remote_username',
  password: 'remote_password',
}

/** Options without an equivalent. Ignoring them would make the bridge less secure, or unable to connect. */
const UNSUPPORTED = ['bridge_psk', 'bridge_identity', 'bridge_ciphers', 'bridge_ciphers_tls1.3']

export function setBridges(values: Values, { bridges, global }: Conf, report: Report): void {
  const qos0Option = global.options.get('queue_qos0_messages')
  const queuesQos0 = qos0Option?.value === true
  if (qos0Option !== undefined) report.note(qos0Option, 'ignored for clients; it applies to bridges only')
  const connectors = new Map<string, object>()
  for (const bridge of bridges) {
    try {
      const converter = new BridgeConverter(bridge)
      const connector = converter.convert(values.has('auth.aclFile'), queuesQos0)
      const [issue] = connectorSchema.safeParse(connector).error?.issues ?? []
      if (issue !== undefined) throw new Error(`${issue.path.join('.')}: ${issue.message}`)
      if (connectors.has(converter.name)) throw new Error('another bridge has the same name')
      connectors.set(converter.name, connector)
      if (converter.hasSecrets) values.set('node.secretsDir', SECRETS_DIR)
      for (const [at, text] of converter.notes) report.note(at, text)
    } catch (error) {
      report.note(bridge.at, `this bridge is left out: ${errorMessage(error)}`)
    }
  }
  if (connectors.size > 0) values.set('connectors', [...connectors.values()])
}

class BridgeConverter {
  readonly name: string
  readonly notes: (readonly [Directive, string])[] = []
  hasSecrets = false
  readonly #at: Directive
  readonly #topics: readonly Directive[]
  /** The last occurrence of each option that has not been converted yet. */
  readonly #options: Map<string, Directive>

  constructor({ at, options }: ConfBridge) {
    this.#at = at
    this.name = withoutComment(String(at.value))
      .replace(/[^\w.-]/g, '-')
      .replace(/^[_.-]/, 'bridge$&')
      .slice(0, NAME_LENGTH_MAX)
    this.#topics = options.filter(({ name }) => name === 'topic')
    this.#options = new Map(options.map(option => [ALIASES[option.name] ?? option.name, option]))
    this.#options.delete('topic')
  }

  convert(hasAcl: boolean, queuesQos0: boolean): object {
    const unsupported = UNSUPPORTED.find(name => this.#options.has(name))
    if (unsupported !== undefined) throw new Error(`${unsupported} has no equivalent`)
    if (this.#take('bridge_require_ocsp', boolean) === true) throw new Error('Grapevine does not check OCSP')
    if (hasAcl && this.#options.has('local_username'))
      throw new Error('it has a local_username, but no ACL applies to the bridges of Grapevine')
    const version = this.#take('bridge_protocol_version', oneOf('mqttv311', 'mqttv50')) ?? 'mqttv311'
    const isVersion5 = version === 'mqttv50'
    const isPrivate = this.#take('try_private', boolean) ?? true
    const isClean = this.#take('cleansession', boolean) === true
    const expiry = this.#take('bridge_session_expiry_interval', integer(0, 0xffff_ffff))
    const { isTls, tls } = this.#tls()
    const addresses = this.#take('address', text => words(withoutComment(text)))
    if (addresses === undefined) throw new Error('it has no address')
    const isRoundRobin = this.#take('round_robin', boolean) === true
    const isLocalClean = this.#take('local_cleansession', boolean) ?? isClean
    const isLazy = this.#startType() === 'lazy'
    const clientId = this.#take('remote_clientid', String) ?? this.#defaultClientId()
    const topics = bridgeTopics(this.#topics, (at, text) => this.notes.push([at, text]))
    const queues = isLocalClean ? 'none' : queuesQos0 || isLazy ? undefined : 'qos1'
    const connector = {
      name: this.name,
      type: 'mqtt',
      urls: addresses.map(address => urlOf(address, isTls)),
      preferFirstUrl: addresses.length > 1 && !isRoundRobin ? true : undefined,
      protocolVersion: isVersion5 ? '5' : '3.1.1',
      bridgeFlag: isPrivate && !isVersion5 ? true : undefined,
      clientId,
      username: this.#take('remote_username', String),
      passwordFile: this.#secret('remote_password', 'password', 'write the password to'),
      tls,
      keepAlive: this.#take('keepalive_interval', integer(1, 65_535)) ?? 60,
      sessionExpiryInterval: isClean ? 0 : expiry,
      forwardRetain: this.#take('bridge_outgoing_retain', boolean),
      packetBytesMax: this.#take('bridge_max_packet_size', integer(0)) || undefined,
      relay: true,
      queueWhileOffline: queues,
      notifications: this.#notifications(clientId),
      topics,
    }
    const isImporting = topics.some(({ direction }) => direction !== 'out')
    if (isImporting && isVersion5 && !isClean && expiry === undefined)
      this.notes.push([
        this.#at,
        'the remote broker keeps inbound messages during an outage, unlike with MQTT 5 in Mosquitto 2.0; set sessionExpiryInterval to 0 to drop them',
      ])
    const isExporting = topics.some(({ direction }) => direction !== 'in')
    if (isExporting && !isLocalClean)
      this.notes.push([
        this.#at,
        'unsent messages are limited by the bridge’s share of the disk, not by max_queued_messages',
      ])
    for (const option of this.#options.values())
      this.notes.push([option, 'ignored; Grapevine has no such setting'])
    return JSON.parse(JSON.stringify(connector)) as object // drops the undefined keys
  }

  #startType(): Value | undefined {
    const directive = this.#options.get('start_type')
    const type = this.#take('start_type', oneOf('automatic', 'lazy', 'once'))
    if (directive !== undefined && type !== 'automatic')
      this.notes.push([directive, 'the bridge stays connected and always reconnects, as with automatic'])
    return type
  }

  /** Mosquitto's default is HOSTNAME.NAME, although its man page says name.hostname. */
  #defaultClientId(): string {
    this.notes.push([
      this.#at,
      "clientId has this machine's host name and must be unique for each site; if Mosquitto ran elsewhere, set clientId to HOSTNAME.NAME of that machine",
    ])
    return `${hostname()}.${this.#at.value ?? this.name}`
  }

  #notifications(clientId: string): object | undefined {
    const isOn = this.#take('notifications', boolean) ?? true
    const localOnly = this.#take('notifications_local_only', boolean) || undefined
    const directive = this.#options.get('notification_topic')
    const topic = this.#take('notification_topic', String)
    if (!isOn) return undefined
    if (isStateTopic(topic ?? bridgeStateTopic(clientId))) return { topic, localOnly }
    const text =
      'the bridge publishes no state, because clients may not publish to its topic; set notifications.topic'
    this.notes.push([directive ?? this.#at, text])
    return undefined
  }

  #tls(): { isTls: boolean; tls: object | undefined } {
    const hasCaPath = this.#options.has('bridge_capath')
    const hasCaFile = this.#options.has('bridge_cafile')
    const usesOsCerts = this.#take('bridge_tls_use_os_certs', boolean) === true
    if (!hasCaPath && !hasCaFile && !usesOsCerts) return { isTls: false, tls: undefined }
    const insecure = this.#options.get('bridge_insecure')
    if (insecure !== undefined && this.#take('bridge_insecure', boolean) === true)
      this.notes.push([
        insecure,
        'Grapevine verifies the host name; set tls.serverName to the name in the certificate',
      ])
    if (this.#take('bridge_tls_version', String) === 'tlsv1.3')
      throw new Error('Grapevine cannot require TLS 1.3; remove bridge_tls_version to allow TLS 1.2 too')
    const caFile = this.#secret('bridge_cafile', 'ca.pem', 'copy this file to')
    const tls = {
      caFile:
        this.#secret('bridge_capath', 'ca.pem', 'append the certificates in this directory to') ?? caFile,
      certFile: this.#secret('bridge_certfile', 'cert.pem', 'copy this file to'),
      keyFile: this.#secret('bridge_keyfile', 'key.pem', 'copy this file to'),
      alpn: this.#take('bridge_alpn', String),
    }
    return { isTls: true, tls: Object.values(tls).some(Boolean) ? tls : undefined }
  }

  #take<T>(name: string, parse: (text: string) => T): T | undefined {
    const directive = this.#options.get(name)
    this.#options.delete(name)
    try {
      return directive && parse(String(directive.value))
    } catch (error) {
      throw new Error(`${name}: ${errorMessage(error)}`, { cause: error })
    }
  }

  /** Returns the name of the secret file that replaces the option, and adds a note on how to create that file. */
  #secret(name: string, suffix: string, instruction: string): string | undefined {
    const directive = this.#options.get(name)
    if (directive === undefined) return undefined
    const file = `${this.name}.${suffix}`
    this.#options.delete(name)
    this.hasSecrets = true
    this.notes.push([directive, `${instruction} ${SECRETS_DIR}/${file} on every node`])
    return file
  }
}

/** Builds a bridge URL. Mosquitto defaults to port 1883 even with TLS, and writes IPv6 without brackets. */
function urlOf(address: string, isTls: boolean): string {
  const [, host = address, port = '1883'] = /^(.+):(\d+)$/.exec(address) ?? []
  const isBareIpv6 = host.includes(':') && !host.startsWith('[')
  return `${isTls ? 'mqtts' : 'mqtt'}://${isBareIpv6 ? `[${host}]` : host}:${port}`
}
