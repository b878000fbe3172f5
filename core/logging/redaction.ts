export const REDACTED = '[redacted]'

/** A short word or an API version. */
const PUBLIC_SEGMENT = /^([a-z_.-]{1,15}|v\d{1,2})$/

/** Replaces each segment of a URL path that may be a credential, as in the URL of a Slack webhook. */
export function replacePathTokens(path: string, replace: (token: string) => string = () => REDACTED): string {
  return path.replace(/[^/]+/g, segment => (PUBLIC_SEGMENT.test(segment) ? segment : replace(segment)))
}
