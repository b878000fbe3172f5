/**
 * Declares the queues and connectors of this node's configuration that the cluster lacks. Each is declared once per start: a deleted queue
 * stays deleted until a node that configures it starts.
 */
import { limits } from '../../core/limits.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { QueueOptions } from '../../core/ports/queues.ts'
import { isDelay, SECOND_DELAY_CONNECTOR } from '../../core/queues/delay-queue.ts'
import type { QueueRecords } from './queue-records.ts'

interface MissingQueuesPorts {
  readonly logger: Logger
  readonly records: Pick<QueueRecords, 'get' | 'all'>
  readonly declare: (queue: QueueOptions) => ReturnType<QueueRecords['declare']>
}

export class MissingQueues {
  readonly #ports: MissingQueuesPorts
  /** The queues that have not been declared yet, except those whose declaration is in progress. */
  #pending: readonly QueueOptions[] = []

  constructor(ports: MissingQueuesPorts) {
    this.#ports = ports
  }

  /** Sets the queues that the next call of `declare` creates. */
  configure(queues: readonly QueueOptions[]): void {
    this.#pending = queues
  }

  /** Call repeatedly: a declaration that fails is retried by the next call. */
  declare(): void {
    for (const queue of this.#pending) this.#reportNameConflict(queue)
    const missing = this.#pending.filter(({ name }) => this.#ports.records.get(name) === undefined)
    this.#pending = []
    for (const queue of missing) this.#declareOne(queue)
  }

  #reportNameConflict({ name, connector }: QueueOptions): void {
    const { records, logger } = this.#ports
    const stored = records.get(name)
    if (stored === undefined || (stored.connector === undefined) === (connector === undefined)) return
    const [kind, other] = connector === undefined ? ['queue', 'connector'] : ['connector', 'queue']
    logger.error(
      `a configured ${kind} was not created, because a ${other} has its name; rename it, or delete the ${other}`,
      { event: 'connector.name-conflict', queue: name },
    )
  }

  #declareOne(queue: QueueOptions): void {
    const { records, logger, declare } = this.#ports
    if (isDelay(queue.connector) && [...records.all()].some(({ connector }) => isDelay(connector))) {
      logger.error(
        `a configured connector was not created, because ${SECOND_DELAY_CONNECTOR}; give it the name of the existing one`,
        { event: 'delay.second-connector', queue: queue.name },
      )
      return
    }
    void declare(queue).then(
      outcome => {
        if (outcome !== 'full') return
        logger.error(
          `a configured queue or connector was not created, because the cluster has reached its limit of ${limits.queuesMax} queues; delete unused queues, then restart the node`,
          { event: 'queue.limit-reached', queue: queue.name },
        )
      },
      () => {
        this.#pending = [...this.#pending, queue]
      },
    )
  }
}
