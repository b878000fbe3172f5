import { isSameJson } from '../../../core/json-value.ts'
import type { StartedTopics } from '../../../core/ports/connectors.ts'
import type { BrokerQueues } from '../../queues/broker-queues.ts'

/** A write is no change of the connector's definition, so it keeps the `revision`. */
export function startedTopicsOf(
  { records }: Pick<BrokerQueues, 'records'>,
  name: string,
  id: string,
): StartedTopics {
  const get = (): readonly string[] => records.get(name)?.startedTopics ?? []
  return {
    get,
    set(startedTopics) {
      if (isSameJson(get(), startedTopics)) return
      records
        .update(name, current => (current.id === id ? { ...current, startedTopics } : current))
        .catch(() => undefined)
    },
  }
}
