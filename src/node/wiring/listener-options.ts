import type { ListenerConfig } from '../../config/listener-schema.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { limits } from '../../../core/limits.ts'
import type { ListenerOptions, TlsOptions } from '../../listeners/listener.ts'

type ListenerSection = Pick<
  ListenerConfig,
  'host' | 'ws' | 'tls' | 'connectionsMax' | 'proxyProtocol' | 'trustedProxies'
> & {
  readonly name?: string
  readonly port?: number | undefined
}

/** Returns all client listeners: plain MQTT first, and `mqtt.listeners` last. The address of the first is advertised to other nodes. */
export function listenerOptions({ mqtt }: Pick<NodeConfig, 'mqtt'>): ListenerOptions[] {
  const { host, port, ws, wss, webSocketHeartbeatMs: heartbeatMs } = mqtt
  const messageBytesMax = Math.max(mqtt.packetBytesMax, limits.connectPacketBytesMax)
  const tls = { ...mqtt.tls, certFile: mqtt.tls.certFile ?? '', keyFile: mqtt.tls.keyFile ?? '' }
  const sections: readonly ListenerSection[] = [
    { host, port: mqtt.enabled ? port : undefined },
    { host: tls.host, port: tls.port, tls },
    { ...ws, ws },
    { ...wss, ws: wss, tls },
    ...mqtt.listeners,
  ]
  return sections.flatMap((section): ListenerOptions[] => {
    if (section.port === undefined) return []
    const { name, port: own, connectionsMax, proxyProtocol: proxies = mqtt.proxyProtocol } = section
    const address = { name, host: section.host, port: own, connectionsMax, proxies }
    const secure = tlsOptions(section)
    if (section.ws === undefined)
      return [secure ? { protocol: 'mqtts', ...address, tls: secure } : { protocol: 'mqtt', ...address }]
    const { trustedProxies = mqtt.trustedProxies } = section
    const upgrade = { ...address, path: section.ws.path, messageBytesMax, trustedProxies, heartbeatMs }
    return [secure ? { protocol: 'wss', ...upgrade, tls: secure } : { protocol: 'ws', ...upgrade }]
  })
}

export function tlsOptions({ name, tls }: Pick<ListenerSection, 'name' | 'tls'>): TlsOptions | undefined {
  if (tls === undefined) return undefined
  const requiresCertificate = tls.clientCaFile !== undefined && tls.clientCertificate === 'required'
  return {
    ...tls,
    requiresCertificate,
    section: name === undefined ? 'mqtt.tls' : `mqtt.listeners: ${name}: tls`,
  }
}
