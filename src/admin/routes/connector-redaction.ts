/**
 * A definition names its secrets' files, but an operator may also have put a credential in an HTTP sink's `headers` or `url`.
 * These inline values are hidden from viewers, and from operators on request. They are restored when the definition is applied again.
 */
import { isDeepStrictEqual } from 'node:util'
import { isPublicPlace, mapUrlValues, REDACTED, type ValueMapper } from '../../../core/logging/redaction.ts'
import type { ConnectorDefinition } from '../../../core/ports/queues.ts'
import type { ConnectorPartitionView, ConnectorView } from '../../schemas/admin/connectors.ts'
import { refuse } from '../admin-error.ts'
import { withoutPayloadExcerpts } from './payload-excerpts.ts'

interface Definition {
  readonly type: string
  readonly url?: string
  readonly headers?: Readonly<Record<string, string>>
  readonly tls?: object
}

/** A shorter value would match unrelated parts of an error text. */
const QUOTED_LENGTH_MIN = 6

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

export function redactedDefinition<T extends Definition>(definition: T): T {
  return mapInlineValues(definition, (value, place) => (isPublicPlace(place) ? value : REDACTED))
}

/** An error text includes the destination's response, which may quote the request. */
export function redactedText(text: string, definition: Definition): string {
  return inlineValues(definition)
    .filter(({ place }) => !isPublicPlace(place))
    .flatMap(({ value }) => [value, ...value.split(' '), ...new URLSearchParams(`=${value}`).values()])
    .filter(quoted => quoted.length >= QUOTED_LENGTH_MIN)
    .reduce((rest, quoted) => rest.replaceAll(quoted, REDACTED), text)
}

export function hasPlaceholder(definition: Definition): boolean {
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

function destinationOf({ url, tls, headers = {} }: Definition): unknown[] {
  const host = Object.entries(headers).filter(([name]) => /^host$/i.test(name))
  return [url?.split('?')[0], tls, host]
}

function inlineValues(definition: Definition): { value: string; place: string }[] {
  const found: ReturnType<typeof inlineValues> = []
  mapInlineValues(definition, (value, place) => {
    found.push({ value, place })
    return value
  })
  return found
}

function mapInlineValues<T extends Definition>(definition: T, map: ValueMapper): T {
  const { type, url = '', headers } = definition
  if (type !== 'http') return definition
  const mapHeader = ([name, value]: [string, string]) =>
    [name, map(value, `header ${name.toLowerCase()}`)] as const
  return {
    ...definition,
    url: mapUrlValues(url, map),
    ...(headers && { headers: Object.fromEntries(Object.entries(headers).map(mapHeader)) }),
  }
}
