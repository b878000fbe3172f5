import type { NodeId } from '../../core/ids.ts'
import type { LogFields, Logger } from '../../core/ports/logger.ts'
import { REPAIRING } from '../../gossip/remote-interest.ts'
import { MEMBER_LAGGING } from '../../routing/forward/lagging-peers.ts'
import type { Environment } from './environment.ts'

/** Writes a node's log to the trace, and records the times of certain log messages in the `World`. */
export class TraceLogger implements Logger {
  readonly #world: Environment
  readonly #nodeId: NodeId
  readonly #fields: LogFields

  constructor(world: Environment, nodeId: NodeId, fields: LogFields) {
    this.#world = world
    this.#nodeId = nodeId
    this.#fields = fields
  }

  debug(message: string, given?: LogFields | (() => LogFields)): void {
    const fields = typeof given === 'function' ? given() : given
    this.#recordLaggingPeer(message)
    if (fields?.['event'] === 'session.tail-late') this.#world.lateTails.add(fields)
    if (fields?.['event'] === 'session.routes-unconfirmed') this.#world.incompleteTails.add(fields)
    this.#world.trace.detail(this.#nodeId, this.#line('debug', message, fields))
  }

  info(message: string, fields?: LogFields): void {
    if (message === REPAIRING) this.#world.repairsMs.push(this.#world.clock.now())
    this.#world.trace.note(this.#nodeId, this.#line('info', message, fields))
  }

  warn(message: string, fields?: LogFields): void {
    this.#recordLaggingPeer(message)
    this.#world.trace.note(this.#nodeId, this.#line('warn', message, fields))
  }

  error(message: string, fields?: LogFields): void {
    this.#world.trace.note(this.#nodeId, this.#line('ERROR', message, fields))
  }

  child(fields: LogFields): Logger {
    return new TraceLogger(this.#world, this.#nodeId, { ...this.#fields, ...fields })
  }

  #recordLaggingPeer(message: string): void {
    if (message === MEMBER_LAGGING) this.#world.peerLagTimesMs.push(this.#world.clock.now())
  }

  #line(level: string, message: string, fields: LogFields = {}): string {
    return `${level}: ${message} ${JSON.stringify({ ...this.#fields, ...fields })}`
  }
}
