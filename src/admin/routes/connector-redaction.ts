/**
 * A definition names its secrets' files, but an operator may also have put a credential in an HTTP sink's `headers` or `url`.
 * These inline values are hidden on request, and restored when the definition is applied again.
 */
import { isDeepStrictEqual } from 'node:util'
import { REDACTED, replacePathTokens } from '../../../core/logging/redaction.ts'
import type { ConnectorDefinition } from '../../../core/ports/queues.ts'
import type { ConnectorView } from '../../schemas/admin/connectors.ts'
import { refuse } from '../admin-error.ts'

interface Definition {
  readonly type: string
  readonly url?: string
  readonly headers?: Readonly<Record<string, string>>
  readonly tls?: object
}

/** The places that are known to hold no credential. The parameters are InfluxDB's. */
const PUBLIC = /^(header (content-type|host)|URL parameter (db|rp|org|bucket|precision))$/i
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

export function redactedDefinition<T extends Definition>(definition: T): T {
  return mapInlineValues(definition, (value, place) => (PUBLIC.test(place) ? value : REDACTED))
}

/** An error text includes the destination's response, which may quote the request. */
export function redactedText(text: string, definition: Definition): string {
  return inlineValues(definition)
    .filter(({ place }) => !PUBLIC.test(place))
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

/** Edits the URL as text, because parsing and serializing it could change its encoding, and so invalidate a signature. */
function mapInlineValues<T extends Definition>(
  definition: T,
  map: (value: string, place: string) => string,
): T {
  const { type, url = '', headers } = definition
  if (type !== 'http') return definition
  const [, origin = '', path = '', query = ''] = /^([^:]*:\/*[^/?]*)([^?]*)(.*)/s.exec(url) ?? []
  const mapParameter = (parameter: string): string => {
    const prefix = /^[^=]*=(?=[^=])/.exec(parameter)?.[0] ?? ''
    return (
      prefix + map(parameter.slice(prefix.length), `URL parameter ${prefix.slice(0, -1) || 'without a name'}`)
    )
  }
  const mapHeader = ([name, value]: [string, string]) =>
    [name, map(value, `header ${name.toLowerCase()}`)] as const
  return {
    ...definition,
    url:
      origin +
      replacePathTokens(path, token => map(token, 'URL path')) +
      query.replace(/(?!^)[^&]+/g, mapParameter),
    ...(headers && { headers: Object.fromEntries(Object.entries(headers).map(mapHeader)) }),
  }
}
