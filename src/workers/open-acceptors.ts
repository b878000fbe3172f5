import type { AddressInfo } from 'node:net'
import type { NodeConfig } from '../config/schema.ts'
import { listenError } from '../listeners/listen.ts'
import { isHandedOver, listenerKey } from '../listeners/listener.ts'
import { listenerOptions } from '../node/wiring/listener-options.ts'
import { openAcceptor, type AcceptedConnection, type AcceptorPorts } from './acceptor.ts'
import { affinityReader } from './affinity.ts'
import { canSharePorts, holdFreePort, reservePort } from './reserve-port.ts'

export interface Acceptors {
  /** The configuration, with each client listener's port 0 replaced by the port that was chosen. */
  readonly config: NodeConfig
  close(): void
}

/**
 * Binds the ports whose connections are handed over to workers. A port that the workers share is bound only briefly, without
 * SO_REUSEPORT, to detect another process that uses it, or to choose a port for 0. Rejects with PORT_IN_USE, ADDRESS_UNAVAILABLE, or a
 * system error that `listenError` does not convert.
 */
export async function openAcceptors(
  config: NodeConfig,
  components: AcceptorPorts,
  onArrival: (arrival: AcceptedConnection) => void,
): Promise<Acceptors> {
  const opened: { close(): void }[] = []
  const close = (): void => {
    for (const each of opened) each.close()
  }
  /** The bound ports, by `listenerKey`. */
  const ports = new Map<string, number>()
  for (const options of listenerOptions(config)) {
    const { host, port } = options
    const key = listenerKey(options)
    try {
      if (isHandedOver(options) || !(await canSharePorts(host))) {
        const readAffinity = affinityReader(options)
        const acceptor = await openAcceptor(
          { host, port, listener: key, readAffinity, onArrival },
          components,
        )
        opened.push(acceptor)
        ports.set(key, (acceptor.address() as AddressInfo).port)
      } else if (port === 0) {
        const held = await holdFreePort(host)
        opened.push(held)
        ports.set(key, held.port)
      } else {
        ports.set(key, await reservePort(host, port))
      }
    } catch (error) {
      close()
      throw listenError(error, options)
    }
  }
  return { config: withPorts(config, ports), close }
}

function withPorts(config: NodeConfig, ports: ReadonlyMap<string, number>): NodeConfig {
  const { mqtt } = config
  const on = <T extends { readonly port?: number | undefined }>(listener: T, key: string): T => {
    const port = ports.get(key)
    return port === undefined ? listener : { ...listener, port }
  }
  return {
    ...config,
    mqtt: {
      ...on(mqtt, ':mqtt'),
      tls: on(mqtt.tls, ':mqtts'),
      ws: on(mqtt.ws, ':ws'),
      wss: on(mqtt.wss, ':wss'),
      listeners: mqtt.listeners.map(listener => on(listener, listener.name)),
    },
  }
}
