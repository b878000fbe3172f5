/**
 * A connector's definition names its secrets' files, but an operator may also have put a credential in an HTTP sink's `headers` or `url`.
 */
import { isPublicPlace, mapUrlValues, REDACTED, type ValueMapper } from './redaction.ts'

export interface InlineDefinition {
  readonly type: string
  readonly url?: string
  readonly headers?: Readonly<Record<string, string>>
  readonly tls?: object
}

/** A shorter value would match unrelated parts of an error text. */
const QUOTED_LENGTH_MIN = 6

/** An error text includes the destination's response, which may quote the request. */
export function redactedText(text: string, definition: InlineDefinition): string {
  return inlineValues(definition)
    .filter(({ place }) => !isPublicPlace(place))
    .flatMap(({ value }) => [value, ...value.split(' '), ...new URLSearchParams(`=${value}`).values()])
    .filter(quoted => quoted.length >= QUOTED_LENGTH_MIN)
    .reduce((rest, quoted) => rest.replaceAll(quoted, REDACTED), text)
}

export function inlineValues(definition: InlineDefinition): { value: string; place: string }[] {
  const found: ReturnType<typeof inlineValues> = []
  mapInlineValues(definition, (value, place) => {
    found.push({ value, place })
    return value
  })
  return found
}

export function mapInlineValues<T extends InlineDefinition>(definition: T, map: ValueMapper): T {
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
