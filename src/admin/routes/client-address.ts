import ipaddr from 'ipaddr.js'
import { isIP, SocketAddress } from 'node:net'
import type { BanTarget } from '../../../core/ports/operator/bans.ts'
import { refuse } from '../admin-error.ts'

/** Length of the prefix of IPv4-mapped IPv6 addresses, `::ffff:0:0/96`. */
const MAPPED_PREFIX_BITS = 96

const INVALID_ADDRESS = 'not an IP address or network; write it like 10.0.0.7 or 10.0.0.0/8, without a port'

/** Like `normalized`, but refuses the request if the address is invalid. */
export function validTarget(target: BanTarget): BanTarget {
  return normalized(target) ?? refuse('BAD_REQUEST', INVALID_ADDRESS)
}

/** Normalizes an IP address or network, so that it matches the addresses that connections report. Returns undefined if it is invalid. */
export function normalized({ by, value }: BanTarget): BanTarget | undefined {
  if (by !== 'address') return { by, value }
  if (value.includes('/')) return normalizedNetwork(value)
  const version = isIP(value)
  if (version === 0) return undefined
  if (version === 4 || value.includes('%')) return { by, value }
  const { address } = new SocketAddress({ address: value, family: 'ipv6' })
  return { by, value: address.replace(/^::ffff:(?=\d+\.)/, '') }
}

/** Normalizes a CIDR range: `10.1.2.3/8` and the IPv4-mapped `::ffff:10.1.2.3/104` both become `10.0.0.0/8`. */
function normalizedNetwork(value: string): BanTarget | undefined {
  const [address = '', bits = ''] = value.split('/')
  if (isIP(address) === 0 || !ipaddr.isValidCIDR(value)) return undefined
  const network = (isIP(address) === 4 ? ipaddr.IPv4 : ipaddr.IPv6).networkAddressFromCIDR(value)
  if (network instanceof ipaddr.IPv6 && network.isIPv4MappedAddress())
    return {
      by: 'address',
      value: `${network.toIPv4Address().toString()}/${Number(bits) - MAPPED_PREFIX_BITS}`,
    }
  return { by: 'address', value: `${network.toString()}/${Number(bits)}` }
}
