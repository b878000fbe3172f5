import { ownFeatures } from '../../core/capabilities.ts'
import { errorMessage } from '../../core/errors.ts'
import { Backoff } from '../../core/backoff.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { PeerAddress, PeerChannel } from '../../core/ports/peer-transport.ts'
import { steppedTimeout } from '../../core/stepped-timeout.ts'
import type { ChannelStream } from './channel-stream.ts'
import { encodeHello, optionalChannel, LINK_WIRE_VERSION, peerChannels, toHex } from './hello-codec.ts'
import type { Hello } from './hello-codec.ts'
import type { MeshStats } from '../../core/mesh-stats.ts'
import { PeerLink, type PeerLinkListener } from './peer-link.ts'
import type { PeerRoute } from './peer-route.ts'

/** Time allowed for a dial, and then again for the link's handshake. Linking twenty nodes in one process takes about half of it. */
export const HANDSHAKE_TIMEOUT_MS = 10_000
/** The timeout grows with each failure up to this, because starting over only adds to the work of an overloaded peer. */
export const HANDSHAKE_TIMEOUT_MS_MAX = 40_000
/** Minimum time that the node with the higher id waits for its peer to connect before it dials the peer itself, unless `dialsEagerly`. */
const DIAL_DELAY_MS = 3_000
/** Replaces `DIAL_DELAY_MS` for a node whose own port is probably firewalled. */
const EAGER_DIAL_DELAY_MS = 250
/** A link that stayed up this long resets the backoff and the failure count when it ends. */
const STABLE_LINK_MS = 2_000
/** Initial backoff between attempts to open a link. */
const RETRY_FIRST_MS = 50
const RETRY_MS_MAX = 2_000
const FAILURES_BEFORE_WARNING = 5

export interface PeerConnectorContext extends BasePorts {
  readonly stats: MeshStats
  readonly route: PeerRoute
  readonly cluster: string
  /** True if peers may be unable to reach this node's port, so this node dials them sooner. */
  readonly dialsEagerly: boolean
  readonly self: { readonly nodeId: NodeId; readonly incarnation: Incarnation }
  readonly listener: PeerLinkListener
}

/** Why a peer's hello was refused. */
export interface HelloFault {
  readonly reason: string
  /** True if the refusal is expected while a member restarts. */
  readonly isTransient: boolean
}

interface Attempt {
  readonly controller: AbortController
  readonly timeout: Timer
}

/**
 * Maintains one link to one incarnation of a member.
 *
 * The node with the lower id opens the link. Either end may dial the underlying connection, the higher one only after a
 * delay, so that a pair with one-way reachability still links. A link and its connection close together, unless the peer replaces the link.
 */
export class PeerConnector {
  readonly peer: PeerAddress
  readonly #context: PeerConnectorContext
  readonly #isOpener: boolean
  readonly #linkListener: PeerLinkListener
  link: PeerLink | undefined
  #attempt: Attempt | undefined
  #retry: Timer | undefined
  #failures = 0
  /** Dials that have timed out since the link was last up. */
  #dialTimeouts = 0
  readonly #backoff: Backoff
  #upSinceMs = 0
  #stopped = false

  constructor(peer: PeerAddress, context: PeerConnectorContext) {
    this.peer = peer
    this.#context = context
    this.#isOpener = context.self.nodeId < peer.nodeId
    this.#backoff = new Backoff(context.clock, context.random, RETRY_FIRST_MS, RETRY_MS_MAX)
    this.#linkListener = {
      ...context.listener,
      onUp: link => this.#onUp(link),
      onDown: (link, reason, wasUp) => this.#onDown(link, reason, wasUp),
    }
    if (this.#isOpener) this.#open()
    else this.#awaitDial()
  }

  /** Closes the link and stops retrying. */
  stop(reason: string): void {
    this.#stopped = true
    this.#retry?.cancel()
    this.#endAttempt()
    this.link?.close(reason)
  }

  /** Called when a connection to the peer opens, whichever end dialled. The node with the lower id then opens the link. */
  connected(isInbound: boolean): void {
    if (!this.#isOpener || this.#stopped || this.link !== undefined) return
    // This end's dial may hang on a firewall until it times out; the peer's connection is usable now.
    if (isInbound) this.#endAttempt()
    if (this.#attempt === undefined) this.#open()
  }

  /** Adds an inbound stream, whose hello has been read, to its link. Returns a fault if the hello is refused. */
  accept(channel: PeerChannel, stream: ChannelStream, hello: Hello): HelloFault | undefined {
    const fault = this.#verify(hello)
    if (fault !== undefined) return fault
    if (this.#isOpener)
      return permanentFault(`${this.peer.nodeId} opened a link, but this node is the opener`)
    const link = this.link?.id === hello.linkId ? this.link : this.#replaceLink(hello.linkId)
    link.features = hello.features
    link.add(channel, stream)
    return undefined
  }

  get #timeoutMs(): number {
    return Math.min(HANDSHAKE_TIMEOUT_MS * 2 ** this.#failures, HANDSHAKE_TIMEOUT_MS_MAX)
  }

  get #target(): PeerAddress {
    return inDialOrder(this.peer, this.#dialTimeouts)
  }

  #open(): void {
    this.#retry?.cancel()
    const attempt = this.#beginAttempt(this.#timeoutMs, () => this.#fail(attempt, 'the handshake timed out'))
    this.#openStreams(attempt).catch((error: unknown) => this.#fail(attempt, errorMessage(error)))
  }

  async #openStreams(attempt: Attempt): Promise<void> {
    const { signal } = attempt.controller
    const streams = await this.#context.route.openChannels(this.#target, signal)
    if (this.#attempt !== attempt) {
      for (const stream of streams) stream.close('the attempt was abandoned')
      return
    }
    this.#endAttempt()
    const { route } = this.#context
    const openOptional = (): void => {
      route.openChannel?.(this.peer, optionalChannel).then(
        stream => link.add(optionalChannel, stream),
        (error: unknown) => link.close(errorMessage(error)),
      )
    }
    const id = toHex(this.#context.random.bytes(8))
    const link = this.#replaceLink(id, route.openChannel === undefined ? undefined : openOptional)
    for (const [i, stream] of streams.entries()) link.add(peerChannels[i] as PeerChannel, stream)
  }

  #replaceLink(id: string, openOptional?: () => void): PeerLink {
    const { self, cluster, clock } = this.#context
    const old = this.link
    const link = new PeerLink({
      id,
      peer: this.peer,
      createdAtMs: clock.now(),
      isOpener: this.#isOpener,
      hello: encodeHello({
        wireVersion: LINK_WIRE_VERSION,
        linkId: id,
        cluster,
        ...self,
        features: ownFeatures,
      }),
      verify: hello =>
        hello.linkId === id ? this.#verify(hello)?.reason : 'the peer responded with a different link id',
      listener: this.#linkListener,
      ...(openOptional === undefined ? {} : { openOptional }),
    })
    this.link = link
    old?.close('the peer opened a new link')
    steppedTimeout(clock, this.#timeoutMs, () => {
      if (!link.isUp) link.close('the handshake timed out')
    })
    return link
  }

  #verify(hello: Hello): HelloFault | undefined {
    const { cluster } = this.#context
    const { nodeId, incarnation } = this.peer
    if (hello.wireVersion !== LINK_WIRE_VERSION) {
      return permanentFault(
        `the peer uses link protocol ${hello.wireVersion}, this node ${LINK_WIRE_VERSION}`,
      )
    }
    if (hello.cluster !== cluster) {
      return permanentFault(`the peer belongs to cluster "${hello.cluster}", this node to "${cluster}"`)
    }
    if (hello.nodeId !== nodeId)
      return permanentFault(`the peer claims to be ${hello.nodeId} but its key belongs to ${nodeId}`)
    if (hello.incarnation !== incarnation) {
      const reason = `the peer is incarnation ${hello.incarnation}, expected ${incarnation}`
      return { reason, isTransient: hello.incarnation > incarnation }
    }
    return undefined
  }

  #onUp(link: PeerLink): void {
    this.#upSinceMs = this.#context.clock.now()
    this.#dialTimeouts = 0
    this.#context.logger.info('link up', { event: 'link.up', peer: this.peer.nodeId })
    this.#context.listener.onUp(link)
  }

  #onDown(link: PeerLink, reason: string, wasUp: boolean): void {
    const isCurrent = link === this.link
    if (isCurrent) {
      this.link = undefined
      this.#context.route.dropConnections(this.peer.peerId)
    }
    if (wasUp) {
      if (this.#context.clock.now() - this.#upSinceMs >= STABLE_LINK_MS) {
        this.#failures = 0
        this.#backoff.reset()
      }
      const { logger } = this.#context
      if (this.#stopped) logger.debug('link closed', { event: 'link.closed', peer: this.peer.nodeId, reason })
      else {
        this.#context.stats.linksLost++
        logger.info('link down', { event: 'link.down', peer: this.peer.nodeId, reason })
      }
    }
    if (isCurrent) this.#retryLater(reason)
    this.#context.listener.onDown(link, reason, wasUp)
  }

  #fail(attempt: Attempt, reason: string): void {
    if (this.#attempt !== attempt) return
    this.#context.stats.dialsFailed++
    this.#endAttempt()
    this.#context.route.dropConnections(this.peer.peerId)
    this.#retryLater(reason)
  }

  #beginAttempt(timeoutMs: number, onTimeout: () => void): Attempt {
    this.#context.stats.dials++
    const timeout = steppedTimeout(this.#context.clock, timeoutMs, () => {
      this.#dialTimeouts++
      onTimeout()
    })
    return (this.#attempt = { controller: new AbortController(), timeout })
  }

  #endAttempt(): void {
    this.#attempt?.timeout.cancel()
    this.#attempt?.controller.abort()
    this.#attempt = undefined
  }

  #retryLater(reason: string): void {
    if (this.#stopped) return
    this.#failures++
    const { logger, clock } = this.#context
    const fields = { peer: this.peer.nodeId, addresses: this.peer.addresses, reason }
    if (this.#failures === FAILURES_BEFORE_WARNING)
      logger.warn('a member is unreachable; retrying', { event: 'member.unreachable', ...fields })
    else logger.debug('no link to a member yet', { event: 'link.pending', ...fields })
    if (!this.#isOpener) this.#awaitDial()
    else this.#retry = clock.schedule(this.#backoff.next(), () => this.#open())
  }

  /** On the node that does not open the link: periodically dials the peer while there is no link or connection. */
  #awaitDial(): void {
    const { clock, route, stats } = this.#context
    this.#retry?.cancel()
    this.#retry = clock.schedule(dialDelayMs(this.#context), () => {
      if (this.link !== undefined) return
      this.#awaitDial()
      if (route.isConnected(this.peer.peerId) || this.#attempt !== undefined) return
      const attempt = this.#beginAttempt(HANDSHAKE_TIMEOUT_MS_MAX, () => this.#endAttempt())
      // Connecting is enough: the peer is notified of the new connection (see `connected`) and then opens the link.
      const done = (): void => {
        if (this.#attempt === attempt) this.#endAttempt()
      }
      route.connect(this.#target, attempt.controller.signal).then(done, () => {
        if (!this.#stopped) stats.dialsFailed++
        done()
      })
    })
  }
}

/** Returns how long the node with the higher id waits before it dials. */
export function dialDelayMs({
  random,
  dialsEagerly,
}: Pick<PeerConnectorContext, 'random' | 'dialsEagerly'>): number {
  return (dialsEagerly ? EAGER_DIAL_DELAY_MS : DIAL_DELAY_MS) * (1 + random.fraction())
}

/** Rotates the peer's addresses after each timeout, because an address that accepts but never responds uses up an attempt. */
export function inDialOrder(peer: PeerAddress, timeouts: number): PeerAddress {
  const { addresses } = peer
  const first = timeouts % addresses.length
  return { ...peer, addresses: [...addresses.slice(first), ...addresses.slice(0, first)] }
}

function permanentFault(reason: string): HelloFault {
  return { reason, isTransient: false }
}
