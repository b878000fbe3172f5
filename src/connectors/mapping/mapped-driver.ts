/** Applies a mapping between the sender and a driver. Templates run when sending, so a corrected mapping applies to the backlog. */
import { hasMapping } from '../../../core/queues/connector-queue.ts'
import { errorMessage } from '../../../core/errors.ts'
import type {
  ConnectorDriver,
  ConnectorMessage,
  Destination,
  SendResult,
  SendVerdict,
} from '../../../core/ports/connectors.ts'
import { Mapping, type MappedDefinition, type MappedMessage } from './mapping.ts'

export function withMapping(definition: MappedDefinition, driver: ConnectorDriver): ConnectorDriver {
  if (!hasMapping(definition)) return driver
  const mapping = new Mapping(definition)
  const open = driver.open.bind(driver)
  const wants = driver.wants?.bind(driver)
  driver.wants = publication => mapping.wants(publication) && wants?.(publication) !== false
  driver.open = async events => {
    const destination = await open(events)
    return { ...destination, send: batch => sendMapped(mapping, destination, batch) }
  }
  return driver
}

async function sendMapped(
  mapping: Mapping,
  destination: Destination,
  batch: readonly ConnectorMessage[],
): Promise<SendResult> {
  const mapped: MappedMessage[] = []
  // A number is the message's index in `mapped`.
  const outcomes = batch.map((message): SendVerdict | number => {
    try {
      const result = mapping.map(message)
      return result === undefined ? 'written' : mapped.push(result) - 1
    } catch (error) {
      return { outcome: 'reject', error: `cannot map a message: ${errorMessage(error)}` }
    }
  })
  const result = mapped.length === 0 ? [] : await destination.send(mapped)
  // A failure of the whole batch is passed on as such, so that the sender bisects the batch instead of rejecting all of it.
  if (mapped.length === batch.length || (typeof result === 'object' && 'outcome' in result)) return result
  return outcomes.map(outcome => {
    if (typeof outcome !== 'number') return outcome
    return typeof result === 'string' ? result : (result[outcome] as SendVerdict)
  })
}
