/** Connects the hooks of `hooks.file` or of an embedding program to a broker. */
import { configError, errorMessage, GrapevineError } from '../../../core/errors.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'
import type { AccessHooks } from '../../auth/access-hooks.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { NodeEventListener, NodeEventName, NodeEventSource } from '../../embedding/event-api.ts'
import type { Hooks, HookServices } from '../../embedding/hooks-api.ts'
import { checkHooks, importHooks } from '../../embedding/load-hooks.ts'
import { NodeMessaging } from '../../embedding/node-messaging.ts'
import { PendingCalls } from '../../embedding/pending-calls.ts'
import { PublishHookCaller } from '../../embedding/publish-hook-caller.ts'
import { sources } from '../../mqtt/publish-origin.ts'
import type { BrokerNode } from '../broker-node.ts'
import type { Closers } from './closers.ts'

/** Time allowed for `start` and `stop` each. */
const LIFECYCLE_TIMEOUT_MS = 30_000

interface GivenHooks {
  readonly hooks?: Hooks
  readonly access?: AccessHooks
}

export class NodeHooks {
  /** The input of `loadAccess`. `digest` is the hash of `hooks.file`. */
  readonly access: AccessHooks & { readonly digest?: string | undefined }
  #hooks: Hooks
  #toleratesFailure = false
  readonly #config: NodeConfig
  readonly #ports: BasePorts
  #phase: 'new' | 'starting' | 'started' = 'new'

  /** Imports and checks the hooks, without calling any. Rejects with CONFIG_INVALID. */
  static async load(config: NodeConfig, ports: BasePorts, given: GivenHooks = {}): Promise<NodeHooks> {
    const { file } = config.hooks
    if ([file, given.hooks, given.access].filter(source => source !== undefined).length > 1)
      throw configError('use only one of hooks.file and the components hooks and access')
    const imported = file === undefined ? given : await importHooks(file)
    return new NodeHooks(config, ports, imported)
  }

  /** Like `load`, but hooks that cannot be imported or started act as failing hooks, because a failover must go on without them. */
  static async loadForFailover(config: NodeConfig, ports: BasePorts): Promise<NodeHooks> {
    const hooks = await NodeHooks.load(config, ports).catch(
      (error: unknown) => new NodeHooks(config, ports, { hooks: failingWith(error, ['#', '$queue/#']) }),
    )
    hooks.#toleratesFailure = true
    return hooks
  }

  private constructor(
    config: NodeConfig,
    ports: BasePorts,
    { hooks = {}, access, digest }: GivenHooks & { readonly digest?: string },
  ) {
    checkHooks(hooks)
    this.#hooks = hooks
    this.#config = config
    this.#ports = ports
    this.access = access ?? {
      ...withTimeout(hooks, new PendingCalls(ports.clock, config.hooks.timeoutMs)),
      digest,
    }
  }

  /** Call before the broker adds itself to `closers`, so that its last wills still find the hooks running. */
  stopWith(closers: Closers): void {
    closers.add(async () => {
      if (this.#phase === 'started') await this.#bounded(this.#hooks.stop?.())
    })
  }

  listenTo(events: NodeEventSource): void {
    for (const [name, listener] of Object.entries(this.#hooks.events ?? {}))
      events.on(name as NodeEventName, listener as NodeEventListener<NodeEventName>)
  }

  /** Call before the broker starts. Runs `start` unless another broker of this process already has. Rejects with CONFIG_INVALID. */
  async attach(broker: BrokerNode, closers: Closers): Promise<void> {
    const { hooks: options, mqtt: limits } = this.#config
    const { ingress, timeline } = broker.mqtt
    try {
      if (this.#phase === 'new') await this.#start(broker, closers)
    } catch (cause) {
      if (!this.#toleratesFailure)
        throw new GrapevineError('CONFIG_INVALID', `hooks: start failed: ${errorMessage(cause)}`, { cause })
      this.#hooks = failingWith(cause, this.#hooks.publishFilters ?? [])
    }
    if (this.#hooks.onPublish !== undefined)
      ingress.hook = new PublishHookCaller(this.#hooks, { ...this.#ports, ...options, limits, timeline })
  }

  async #start({ mqtt, features }: BrokerNode, closers: Closers): Promise<void> {
    const { ready } = features.configuredQueues
    const { logger } = this.#ports
    const messaging = new NodeMessaging(mqtt, { ...this.#ports, ready }, sources.hook)
    closers.add(() => messaging.close())
    const publish: HookServices['publish'] = async message => {
      if (this.#phase === 'started') return messaging.publish(message)
      // The node becomes ready only after `start`, so waiting here would deadlock.
      messaging.publish(message).catch((error: unknown) => {
        logger.warn('a message of the start hook was not published', {
          event: 'hook.failed',
          error: errorMessage(error),
        })
      })
    }
    this.#phase = 'starting'
    await this.#bounded(this.#hooks.start?.({ publish, logger }))
    this.#phase = 'started'
  }

  #bounded(result: unknown): Promise<unknown> {
    return new PendingCalls(this.#ports.clock, LIFECYCLE_TIMEOUT_MS).wait(result)
  }
}

function failingWith(error: unknown, publishFilters: readonly string[]): Hooks {
  return {
    publishFilters,
    onPublish() {
      throw error
    },
  }
}

function withTimeout({ authenticate, authorize }: AccessHooks, calls: PendingCalls): AccessHooks {
  return {
    ...(authorize && { authorize }),
    ...(authenticate && {
      authenticate: client => {
        calls.checkCapacity()
        return calls.wait(authenticate(client))
      },
    }),
  }
}
