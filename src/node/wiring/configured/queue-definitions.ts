/** Compares the declarations of queues and connectors in the terms of the configuration file. */
import { isDeepStrictEqual } from 'node:util'
import type { QueueOptions } from '../../../../core/ports/queues.ts'
import { connectorQueue } from '../../../../core/queues/connector-queue.ts'
import type { NodeConfig } from '../../../config/schema.ts'
import { connectorSchema } from '../../../connectors/types/connector-types.ts'
import { queueSchema } from '../../../schemas/queue-schema.ts'
import { comparableEntries, historyOf, type Definition } from './file-merge.ts'

/** Returns the configuration's queues, including those of connectors, as they are to be created. */
export function configuredQueuesOf({ queues, connectors }: NodeConfig): QueueOptions[] {
  return [...queues.declared, ...connectors.map(connectorQueue)].map(options => ({
    ...options,
    fileHistory: historyOf([definitionOf(options)]),
  }))
}

/**
 * Returns the keys that a file can set. A connector's `partitions` is the actual number, which lags behind its definition until the resize.
 */
export function definitionOf({ connector, ...queue }: QueueOptions): Definition {
  const { name, filters, partitions = 1 } = queue
  const options = Object.fromEntries(Object.entries(queue).filter(([key]) => key in queueSchema.shape))
  const definition = { ...(connector ?? { ...options, name, filters }), partitions }
  return definition
}

/** Adds the defaults of keys that the release which stored the declaration did not have. */
export function withDefaults(stored: QueueOptions): Definition {
  const definition = definitionOf(stored)
  if (stored.connector === undefined) return queueSchema.safeParse(definition).data ?? definition
  const connector = connectorSchema.safeParse(stored.connector).data
  return connector === undefined ? definition : definitionOf({ ...stored, connector })
}

export function differingKeys(configured: QueueOptions, stored: QueueOptions): string[] {
  const [file, cluster] = [storedForm(definitionOf(configured)), storedForm(withDefaults(stored))]
  const keys = new Set([...file.keys(), ...cluster.keys()])
  return [...keys].filter(key => !isDeepStrictEqual(file.get(key), cluster.get(key)))
}

/** The coordination store drops undefined properties at any depth. */
function storedForm(definition: Definition): Map<string, unknown> {
  return new Map(JSON.parse(JSON.stringify(comparableEntries(definition))) as [string, unknown][])
}

/** Returns the commands that change these keys. */
export function remedyFor({ name, connector }: QueueOptions, keys: readonly string[]): string {
  const recreate = `delete ${name} (which discards its messages) and create it again`
  const commandFor = (key: string): string => {
    if (connector !== undefined)
      return `grapevine connectors ${key === 'type' ? recreate : `apply ${name} --file FILE`}`
    if (key === 'ordered' || key === 'ackTopics') return `grapevine queues ${recreate}`
    if (key === 'partitions') return `grapevine queues resize ${name} --partitions N`
    return `grapevine queues update ${name} OPTIONS`
  }
  return [...new Set(keys.map(commandFor))].join(' and ')
}
