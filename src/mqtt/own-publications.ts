/** The ways to `PublishIngress` for messages that do not arrive on a connection. Each validates the message as its source requires. */
import { inProcessId } from '../../core/in-process.ts'
import type { LocalPublisher, Refusal } from '../../core/ports/local-publisher.ts'
import { isPublication, type HookVerdict } from '../../core/ports/publish-hook.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { OrderedPublisher, type PublisherServices } from './in-process/ordered-publisher.ts'
import { PendingPublishes } from './in-process/pending-publishes.ts'
import { sources, type PublishOrigin, type PublishSource } from './publish-origin.ts'

type OwnServices = PublisherServices & { readonly random: Random }

type OnOutcome = (refusal: Refusal | undefined) => void

const ignore: OnOutcome = () => {}
const BROKER: PublishOrigin = { source: sources.broker }
const STOPPED = 'it has been stopped'
/** How long a will waits for a shared retained index. Its client's next CONNECT waits for the will. */
const WILL_LOOKUP_MS_MAX = 1000

/** Returns a message from the broker itself, without properties or expiry. */
export function brokerMessage(topic: string, text: string, qos: QoS, retain: boolean): Publication {
  const payload = Buffer.from(text)
  return { topic, payload, qos, retain, properties: undefined, expiresAtMs: undefined, publisher: '' }
}

export class OwnPublications {
  readonly #services: OwnServices
  readonly #open = new Set<LocalPublisher>()
  #isStopped = false

  constructor(services: OwnServices) {
    this.#services = services
  }

  /** Publishes without waiting for the message to be stored or accepted. */
  publish(message: Publication): void {
    this.#screen(message, BROKER, ignore, passed => this.#services.ingress.publish(BROKER, passed))
  }

  /**
   * Resolves when a client would be acknowledged, and at any QoS only after the journal has committed. Calls `onRouted` when this node has
   * routed or refused the message: at once, unless the hook is asynchronous or a will waits for a shared retained index.
   */
  publishAndWait(
    message: Publication,
    origin: PublishOrigin,
    onRouted = ignore,
  ): Promise<Refusal | undefined> {
    const { promise, resolve } = Promise.withResolvers<Refusal | undefined>()
    const onStopped: OnOutcome = refusal => {
      onRouted(refusal)
      resolve(refusal)
    }
    this.#screen(message, origin, onStopped, passed =>
      this.#afterLookup(passed, origin, origin.source === sources.will ? WILL_LOOKUP_MS_MAX : 0, () =>
        onRouted(new PendingPublishes(origin, this.#services).add(passed, true, resolve)),
      ),
    )
    return promise
  }

  /** Calls back, synchronously if possible, once the retained limits can be decided or the time is up. */
  #afterLookup(message: Publication, origin: PublishOrigin, timeoutMs: number, done: () => void): void {
    const { ingress, clock } = this.#services
    const mayWait =
      timeoutMs > 0 && !this.#isStopped && ingress.mayDelay(origin, message.topic, message.retain)
    const delayMs = mayWait ? ingress.retainDelayMs(origin, message) : 0
    if (delayMs === 0) done()
    else clock.schedule(delayMs, () => this.#afterLookup(message, origin, timeoutMs - delayMs, done))
  }

  /** Validates a message and passes it through the hook. Calls either `onPassed` or `onStopped`. */
  #screen(
    message: Publication,
    origin: PublishOrigin,
    onStopped: OnOutcome,
    onPassed: (message: Publication) => void,
  ): void {
    const { ingress } = this.#services
    const proceed = (verdict: HookVerdict): void => {
      if (isPublication(verdict)) onPassed(verdict)
      else onStopped(verdict === 'dropped' ? undefined : verdict)
    }
    const refusal = ingress.validate(origin, message)
    if (refusal !== undefined) ingress.reportsFor(origin)?.refused(message, refusal)
    const result = refusal ?? ingress.hookFor(origin, message.topic)?.call(origin, message) ?? message
    if (result instanceof Promise) void result.then(proceed)
    else proceed(result)
  }

  /** Returns a publisher for a stream of messages, with a client id of its own. The caller must close it. */
  open(source: PublishSource): LocalPublisher {
    const origin = { source, clientId: inProcessId(this.#services.random) }
    const publisher: LocalPublisher = new OrderedPublisher(origin, this.#services, () =>
      this.#open.delete(publisher),
    )
    this.#open.add(publisher)
    if (this.#isStopped) publisher.close(STOPPED)
    return publisher
  }

  stop(): void {
    this.#isStopped = true
    for (const publisher of this.#open) publisher.close(STOPPED)
  }
}
