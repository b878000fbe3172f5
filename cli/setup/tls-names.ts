/** The subject alternative names (SANs) of a node's certificate, in one spelling each, so that renewals add no duplicates. */
import type { X509Certificate } from 'node:crypto'
import { isIPv4, isIPv6 } from 'node:net'
import { UsageError } from '../errors.ts'

const DNS_NAME = /^(?=.{1,253}$)(\*\.)?([\w-]{1,63}\.)*(?!\d+$)[\w-]{1,63}$/

/** Parses a value of `--tls-san`. Throws a UsageError. */
export function parseTlsName(text: string): string {
  const name = text.replace(/^\[(.*:.*)\]$/, '$1').replace(/\.$/, '')
  if (isIPv4(name) || (isIPv6(name) && !name.includes('%')) || DNS_NAME.test(name)) return canonicalName(name)
  throw new UsageError(
    `--tls-san must be one ASCII host name or IP address, without a scheme or port, got "${text}"; repeat the flag for several`,
  )
}

/** Returns the names of a certificate that `init` or `join` issued. The first is the node's host. */
export function namesOf({ subjectAltName = '' }: X509Certificate): string[] {
  return Array.from(subjectAltName.matchAll(/:([^,]+)/g), ([, name = '']) => canonicalName(name))
}

function canonicalName(name: string): string {
  return isIPv6(name) ? new URL(`https://[${name}]`).hostname.slice(1, -1) : name.toLowerCase()
}
