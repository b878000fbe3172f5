/**
 * Hides a definition's inline values from viewers, and from operators on request. They are restored when the definition is applied again.
 */
import { isDeepStrictEqual } from 'node:util'
import {
  inlineValues,
  mapInlineValues,
  redactedText,
  type InlineDefinition,
} from '../../../core/logging/inline-values.ts'
import { isPublicPlace, REDACTED } from '../../../core/logging/redaction.ts'
import type { ConnectorDefinition } from '../../../core/ports/queues.ts'
import type { ConnectorPartitionView, ConnectorView } from '../../schemas/admin/connectors.ts'
import { refuse } from '../admin-error.ts'
import { withoutPayloadExcerpts } from './payload-excerpts.ts'

export function redactedView(view: ConnectorView): ConnectorView {
  // An error from another revision may quote values that the definition no longer has.
  const isCurrent =
    view.definition.type !== 'http' || view.partitions.every(({ revision }) => revision === view.revision)
  const withoutSecrets = <Status extends Pick<ConnectorView, 'lastError'>>(status: Status): Status => ({
    ...status,
    lastError: status.lastError && {
      ...status.lastError,
      text: isCurrent ? redactedText(status.lastError.text, view.definition) : REDACTED,
    },
  })
  return {
    ...withoutSecrets(view),
    definition: redactedDefinition(view.definition),
    partitions: view.partitions.map(withoutSecrets),
  }
}

/** For viewers. A response can quote a payload, or a credential shortened or encoded, where `redactedText` would not find it. */
export function withoutResponseBody(partition: ConnectorPartitionView): ConnectorPartitionView {
  const { lastError } = partition
  if (lastError === null) return partition
  const text = withoutPayloadExcerpts(lastError.text.replace(/(?<= with HTTP \d+: ).*/s, REDACTED))
  return { ...partition, lastError: { ...lastError, text } }
}

export function redactedDefinition<T extends InlineDefinition>(definition: T): T {
  return mapInlineValues(definition, (value, place) => (isPublicPlace(place) ? value : REDACTED))
}

export function hasPlaceholder(definition: InlineDefinition): boolean {
  return inlineValues(definition).some(({ value }) => value.includes(REDACTED))
}

/** Replaces each placeholder with the stored value. Refuses the request if there is none, or if it was meant for another destination. */
export function withStoredValues(
  definition: ConnectorDefinition,
  stored: ConnectorDefinition | undefined,
): ConnectorDefinition {
  const kept = Map.groupBy(stored === undefined ? [] : inlineValues(stored), ({ place }) => place)
  const restored = mapInlineValues(definition, (value, place) => {
    const original = kept.get(place)?.shift()
    if (!value.includes(REDACTED)) return value
    if (original === undefined || value !== REDACTED)
      refuse('BAD_REQUEST', `${REDACTED} in the ${place} stands for no stored value; enter the whole value`)
    return original.value
  })
  const hidden = inlineValues(definition).find(({ value }) => value === REDACTED)
  if (hidden && stored && !isDeepStrictEqual(destinationOf(restored), destinationOf(stored)))
    refuse(
      'BAD_REQUEST',
      `the destination has changed, so the hidden value of the ${hidden.place} is not kept; enter it again, or remove it`,
    )
  return restored
}

function destinationOf({ url, tls, headers = {} }: InlineDefinition): unknown[] {
  const host = Object.entries(headers).filter(([name]) => /^host$/i.test(name))
  return [url?.split('?')[0], tls, host]
}
