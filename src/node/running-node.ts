import type { DrainStatus } from '../schemas/admin/node-control.ts'
import type { Metric, ReadinessCheck } from '../../core/ports/operator/node-status.ts'
import type { ClusterStatus } from '../schemas/admin/node-status.ts'
import type { NodeEventListener, NodeEventName, NodeEventSource } from '../embedding/event-api.ts'
import type { MessageHandler, Messaging, SubscribeOptions, Subscription } from '../embedding/messaging-api.ts'
import type { OutgoingMessage } from '../mqtt/in-process/messages.ts'
import type { BrokerNode } from './broker-node.ts'
import { BASE_TIMEOUT_MS } from './drain/drain-deadline.ts'
import type { FileReload } from './file-reload.ts'
import type { GrapevineNode, NodeDrainOptions } from './grapevine-node.ts'

const RATE_PER_SECOND_MIN = 100

/** A started broker and the resources it uses. Stops itself on a fatal broker error. */
export class RunningNode implements GrapevineNode {
  readonly nodeId: string
  readonly mqttAddress: string
  readonly listeners: readonly string[]
  readonly adminUrl: string
  readonly stopped: Promise<Error | undefined>
  readonly #broker: BrokerNode
  readonly #files: FileReload
  readonly #messaging: Messaging
  readonly #events: NodeEventSource
  readonly #closeAll: (fault: Error | undefined) => Promise<void>
  readonly #stopped = Promise.withResolvers<Error | undefined>()
  #stopping: Promise<void> | undefined

  constructor(
    broker: BrokerNode,
    { files, messaging, events }: { files: FileReload; messaging: Messaging; events: NodeEventSource },
    addresses: Pick<GrapevineNode, 'nodeId' | 'mqttAddress' | 'listeners' | 'adminUrl'>,
    closeAll: (fault: Error | undefined) => Promise<void>,
  ) {
    this.nodeId = addresses.nodeId
    this.mqttAddress = addresses.mqttAddress
    this.listeners = addresses.listeners
    this.adminUrl = addresses.adminUrl
    this.#broker = broker
    this.#files = files
    this.#messaging = messaging
    this.#events = events
    this.#closeAll = closeAll
    this.stopped = this.#stopped.promise
    broker.onFailed(error => void this.#stop(error))
  }

  get isReady(): boolean {
    return this.readiness().every(({ ok }) => ok)
  }

  whenReady(): Promise<void> {
    return new Promise((resolve, reject) => {
      void this.#broker.features.configuredQueues.ready.then(resolve)
      void this.stopped.then(fault => {
        reject(fault ?? new Error('the node was stopped'))
      })
    })
  }

  publish(message: OutgoingMessage): Promise<void> {
    return this.#messaging.publish(message)
  }

  subscribe(filter: string, handler: MessageHandler, options?: SubscribeOptions): Promise<Subscription> {
    return this.#messaging.subscribe(filter, handler, options)
  }

  on<Name extends NodeEventName>(name: Name, listener: NodeEventListener<Name>): this {
    this.#events.on(name, listener)
    return this
  }

  off<Name extends NodeEventName>(name: Name, listener: NodeEventListener<Name>): this {
    this.#events.off(name, listener)
    return this
  }

  stop(fault?: Error): Promise<void> {
    // As a signal handler, this method is passed the signal's name.
    return this.#stop(fault instanceof Error ? fault : undefined)
  }

  drain(options: NodeDrainOptions = {}): Promise<DrainStatus> {
    const drain = { ratePerSecond: this.#rateFor(options), isForced: false }
    return this.#broker.control.drainWithin(drain, options.timeoutMs)
  }

  prepareRestart(options: NodeDrainOptions = {}): Promise<boolean> {
    return this.#broker.prepareRestart({ ...options, ratePerSecond: this.#rateFor(options) })
  }

  #rateFor({ timeoutMs = BASE_TIMEOUT_MS, ratePerSecond }: NodeDrainOptions): number {
    const { connections } = this.clusterStatus().local
    const inHalfTheTime = Math.ceil(connections / Math.max(1, timeoutMs / 2000))
    return ratePerSecond ?? Math.max(RATE_PER_SECOND_MIN, inHalfTheTime)
  }

  drainStatus(): DrainStatus {
    return this.#broker.control.drainStatus()
  }

  async reload(): Promise<number> {
    return (await this.#files.run()).disconnected
  }

  reauthorize(): void {
    this.#broker.mqtt.setAccess()
  }

  readiness(): readonly ReadinessCheck[] {
    return this.#broker.readiness()
  }

  clusterStatus(): ClusterStatus {
    return this.#broker.clusterStatus()
  }

  metrics(): readonly Metric[] {
    return this.#broker.metrics()
  }

  #stop(fault: Error | undefined): Promise<void> {
    if (this.#stopping === undefined) this.#broker.hasFailed = fault !== undefined
    this.#stopping ??= this.#closeAll(fault).then(() => this.#stopped.resolve(fault))
    return this.#stopping
  }
}
