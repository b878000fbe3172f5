import type { IncomingHttpHeaders } from 'node:http'

/** Parses Retry-After, in seconds or as a date. A date is compared with the response's own Date header, in case the clocks differ. */
export function retryAfterOf(headers: IncomingHttpHeaders, nowMs: number): number | undefined {
  const value = headers['retry-after']
  if (value === undefined) return undefined
  if (/^\d+(\.\d+)?$/.test(value)) return Number(value) * 1000
  const ms = parseHttpDate(value) - (parseHttpDate(headers.date ?? '') || nowMs)
  return Number.isNaN(ms) ? undefined : Math.max(0, ms)
}

/** HTTP dates are always in GMT, but the obsolete asctime format does not say so. Returns NaN for other text. */
function parseHttpDate(text: string): number {
  return /\d\d:\d\d:\d\d/.test(text) ? Date.parse(/\d\d:\d\d \d{4}$/.test(text) ? `${text} GMT` : text) : NaN
}
