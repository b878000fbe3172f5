/** `connectors test --topic`: maps a sample message in the CLI's own process, and sends nothing. */
import { errorMessage } from '../../../core/errors.ts'
import { topicMatches } from '../../../core/topic.ts'
import { Mapping, type MappedDefinition } from '../../../src/connectors/mapping/mapping.ts'
import { toJson } from '../../../src/rules/pipeline/template.ts'

interface Sample {
  readonly topic: string
  readonly payload: string
  readonly clientId: string | undefined
}

interface Preview {
  readonly name: string
  readonly outcome: 'mapped' | 'skipped' | 'rejected'
  readonly reason?: string
  readonly record?: object
}

export function previewMapping(definition: MappedDefinition, { topic, payload, clientId }: Sample): Preview {
  const { name, filters } = definition
  if (!filters.some(filter => topicMatches(filter, topic)))
    return { name, outcome: 'skipped', reason: 'no filter matches' }
  try {
    const mapped = new Mapping(definition).map({
      id: 'test',
      topic,
      payload: Buffer.from(payload),
      qos: 1,
      retain: false,
      publisher: clientId,
      enqueuedUs: Date.now() * 1000,
      stamp: undefined,
      properties: undefined,
      expiresInMs: undefined,
    })
    if (mapped === undefined) return { name, outcome: 'skipped', reason: 'where is false' }
    const text = Buffer.from(mapped.payload).toString()
    const kafka = mapped.kafkaTopic !== undefined && {
      topic: mapped.kafkaTopic,
      key: mapped.kafkaKey ?? topic,
    }
    const record = mapped.row === undefined ? { ...kafka, payload: text } : printableRow(mapped.row)
    return { name, outcome: 'mapped', record }
  } catch (error) {
    return { name, outcome: 'rejected', reason: errorMessage(error) }
  }
}

/** Returns an object that `JSON.stringify` prints with all the digits of its numbers. */
function printableRow(row: ReadonlyMap<string, unknown>): object {
  const { rawJSON } = JSON as unknown as { rawJSON: (text: string) => object }
  return JSON.parse(toJson(row), (_name, value: unknown, { source = '' }: { source?: string } = {}) =>
    typeof value === 'number' && String(value) !== source ? rawJSON(source) : value,
  ) as object
}

export function renderPreviews(previews: readonly Preview[]): string {
  return previews
    .map(({ name, outcome, reason, record }) => `${name}: ${outcome}: ${reason ?? JSON.stringify(record)}`)
    .join('\n')
}
