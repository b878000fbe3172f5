/**
 * Handles local partitions of a resize whose number a restored coordination store has issued again (`areRivalResizes`).
 *
 * Invariant: such a partition loses its ownership record to the declared one, whatever their tokens, and becomes an orphan. As the winner
 * it would reject the forwards that are pending for its own share of the messages.
 */
import type { ClusterEpoch } from '../../../coordination/store/cluster-epoch.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import { queueClientId } from '../../../core/queues/queue-names.ts'
import { areRivalResizes, partsOf } from '../../../core/queues/queue-partitions.ts'
import type { HeldSessions } from '../../mqtt/session/held-sessions.ts'
import { QueueSession } from '../partition/queue-session.ts'
import type { QueueRecords } from '../queue-records.ts'

interface RivalPorts {
  readonly records: QueueRecords
  readonly epoch: ClusterEpoch
  readonly held: () => HeldSessions
}

export class RivalResizes {
  readonly #ports: RivalPorts

  constructor(ports: RivalPorts) {
    this.#ports = ports
  }

  /** Call when the declarations change, before they are applied. A rival proves a restore that the revisions may not show. */
  detectRestore(): void {
    const { records, epoch, held } = this.#ports
    for (const queue of records.all())
      if (rivalsOf(queue, held()).some(({ token }) => token.epoch === epoch.current))
        return epoch.onRegressed()
  }

  /** Implements `SessionClaims.beforeReclaim`. It reads the declarations, because the watch of a node that was paused is behind. */
  async yieldRecords(): Promise<ClientId[]> {
    const { records } = this.#ports
    const held = this.#ports.held()
    const resized = [...records.all()].filter(({ resizeNumber = 0 }) => resizeNumber > 0)
    const latest = await Promise.all(resized.map(({ name }) => records.follower.readLatest(name)))
    const rivals = latest.flatMap(found => (found?.value.id === undefined ? [] : rivalsOf(found.value, held)))
    for (const session of rivals) {
      held.stopServing(session)
      session.isClaimed = false
      session.token = { ...session.token, epoch: 0 }
      session.saveRecord()
    }
    return rivals.map(({ clientId }) => clientId)
  }
}

/** Returns the local sessions that have the name of one of the queue's current partitions, but belong to a rival resize. */
function rivalsOf(queue: QueueDeclaration, held: HeldSessions): QueueSession[] {
  if ((queue.resizeNumber ?? 0) === 0) return []
  return partsOf(queue)
    .filter(({ part }) => part?.resizeNumber === queue.resizeNumber)
    .map(({ name }) => held.get(queueClientId(name)))
    .filter(session => session instanceof QueueSession)
    .filter(
      ({ departure, declaredAs = queue }) => departure === undefined && areRivalResizes(declaredAs, queue),
    )
}
