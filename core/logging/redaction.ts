export const REDACTED = '[redacted]'

/** A short word or an API version. */
const PUBLIC_SEGMENT = /^([a-z_.-]{1,15}|v\d{1,2})$/

/** Replaces each segment of a URL path that may be a credential, as in the URL of a Slack webhook. */
export function replacePathTokens(path: string, replace: (token: string) => string = () => REDACTED): string {
  return path.replace(/[^/]+/g, segment => (PUBLIC_SEGMENT.test(segment) ? segment : replace(segment)))
}

/** Returns the replacement for a value of an HTTP request. `place` is `header NAME`, `URL parameter NAME` or `URL path`. */
export type ValueMapper = (value: string, place: string) => string

/** True for the places that are known to hold no credential. The parameters are InfluxDB's. */
export function isPublicPlace(place: string): boolean {
  return /^(header (content-type|host)|URL parameter (db|rp|org|bucket|precision))$/i.test(place)
}

/** Edits the URL as text, because parsing and serializing it could change its encoding, and so invalidate a signature. */
export function mapUrlValues(url: string, map: ValueMapper): string {
  const [, origin = '', path = '', query = ''] = /^([^:]*:\/*[^/?]*)([^?]*)(.*)/s.exec(url) ?? []
  const mapParameter = (parameter: string): string => {
    const prefix = /^[^=]*=(?=[^=])/.exec(parameter)?.[0] ?? ''
    return (
      prefix + map(parameter.slice(prefix.length), `URL parameter ${prefix.slice(0, -1) || 'without a name'}`)
    )
  }
  return (
    origin +
    replacePathTokens(path, token => map(token, 'URL path')) +
    query.replace(/(?!^)[^&]+/g, mapParameter)
  )
}

/** Masks the user information, path tokens and query values of a URL. Placeholders such as `${username}` stay. */
export function redactedUrl(url: string, mask = REDACTED): string {
  const masked = mapUrlValues(url, (value, place) =>
    isPublicPlace(place) || /^\$\{\w+\}$/.test(value) ? value : mask,
  )
  return masked.replace(/^([^:]*:\/*)[^/?]*@/, `$1${mask}@`)
}
