import type { NodeEventSource } from '../embedding/event-api.ts'
import type { Messaging } from '../embedding/messaging-api.ts'
import type { BrokerNode } from './broker-node.ts'
import { BASE_TIMEOUT_MS } from './drain/drain-deadline.ts'
import type { ReloadFiles } from './file-reload.ts'
import type { GrapevineNode, NodeDrainOptions } from './grapevine-node.ts'

const RATE_PER_SECOND_MIN = 100

/** Returns the public interface of a started broker and the resources it uses. The node stops itself on a fatal broker error. */
export function runningNode(
  broker: BrokerNode,
  { reload, messaging, events }: { reload: ReloadFiles; messaging: Messaging; events: NodeEventSource },
  addresses: Pick<GrapevineNode, 'nodeId' | 'mqttAddress' | 'listeners' | 'adminUrl'>,
  closeAll: (fault: Error | undefined) => Promise<void>,
): GrapevineNode {
  const stopped = Promise.withResolvers<Error | undefined>()
  let stopping: Promise<void> | undefined
  const stop = (fault: Error | undefined): Promise<void> => {
    if (stopping === undefined) broker.hasFailed = fault !== undefined
    stopping ??= closeAll(fault).then(() => stopped.resolve(fault))
    return stopping
  }
  broker.onFailed(error => void stop(error))

  const rateFor = ({ timeoutMs = BASE_TIMEOUT_MS, ratePerSecond }: NodeDrainOptions): number => {
    const { connections } = broker.clusterStatus().local
    const inHalfTheTime = Math.ceil(connections / Math.max(1, timeoutMs / 2000))
    return ratePerSecond ?? Math.max(RATE_PER_SECOND_MIN, inHalfTheTime)
  }

  return {
    ...addresses,
    stopped: stopped.promise,
    get isReady() {
      return broker.readiness().every(({ ok }) => ok)
    },
    whenReady: () =>
      new Promise((resolve, reject) => {
        void broker.features.configuredQueues.ready.then(resolve)
        void stopped.promise.then(fault => reject(fault ?? new Error('the node was stopped')))
      }),
    publish: message => messaging.publish(message),
    subscribe: (filter, handler, options) => messaging.subscribe(filter, handler, options),
    on(name, listener, options) {
      events.on(name, listener, options)
      return this
    },
    off(name, listener) {
      events.off(name, listener)
      return this
    },
    // As a signal handler, this method is passed the signal's name.
    stop: fault => stop(fault instanceof Error ? fault : undefined),
    drain: (options = {}) =>
      broker.control.drainWithin(
        { ratePerSecond: rateFor(options), isForced: false, awaitsPayloads: options.isRemoval === true },
        options.timeoutMs,
      ),
    prepareRestart: (options = {}) => broker.prepareRestart({ ...options, ratePerSecond: rateFor(options) }),
    drainStatus: () => broker.control.drainStatus(),
    reload: async () => (await reload()).disconnected,
    reauthorize: () => void broker.mqtt.setAccess(),
    readiness: () => broker.readiness(),
    clusterStatus: () => broker.clusterStatus(),
    metrics: () => broker.metrics(),
  }
}
