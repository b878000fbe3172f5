import type { Member } from '../../../core/ports/membership.ts'

const WILDCARD_URL = /^(https?):\/\/(?:0\.0\.0\.0|\[::\]):(\d+)$/
const TCP_MULTIADDR = /^\/(ip4|ip6|dns[46]?)\/([^/]+)\/tcp\//

/** If the member's admin API listens on all interfaces, returns its URL at the host of each mesh address. */
export function adminUrlsOf({ adminUrl, addresses }: Pick<Member, 'adminUrl' | 'addresses'>): {
  adminUrls?: string[]
} {
  const [, scheme, port] = WILDCARD_URL.exec(adminUrl) ?? []
  if (scheme === undefined || port === undefined) return {}
  const adminUrls = addresses.flatMap(address => {
    const [, protocol, host] = TCP_MULTIADDR.exec(address) ?? []
    return host === undefined ? [] : [`${scheme}://${protocol === 'ip6' ? `[${host}]` : host}:${port}`]
  })
  return adminUrls.length === 0 ? {} : { adminUrls }
}
