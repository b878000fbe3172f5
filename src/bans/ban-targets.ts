/** Targets of bans and kicks, named `client/<id>`, `user/<name>` or `address/<IP address or CIDR range>`. */
import ipaddr from 'ipaddr.js'
import { addressOf } from '../../core/address-of.ts'
import type { BanCandidate, BanTarget } from '../../core/ports/operator/bans.ts'

type Address = ipaddr.IPv4 | ipaddr.IPv6
export type Network = [Address, number]

const KINDS: readonly string[] = ['client', 'user', 'address'] satisfies BanTarget['by'][]

export function nameOf({ by, value }: BanTarget): string {
  return `${by}/${value}`
}

export function parseName(name: string): BanTarget | undefined {
  const slash = name.indexOf('/')
  const by = name.slice(0, slash)
  return KINDS.includes(by) ? { by: by as BanTarget['by'], value: name.slice(slash + 1) } : undefined
}

/** Returns the names of all ban targets that match the client, except CIDR ranges. */
export function namesOf({ clientId, username, claimedUsername, remote }: BanCandidate): readonly string[] {
  const names = [`client/${clientId ?? ''}`, `address/${addressOf(remote)}`]
  for (const name of new Set([username, claimedUsername])) if (name !== undefined) names.push(`user/${name}`)
  return names
}

/** Returns undefined if the target is not a CIDR range. */
export function networkOf({ by, value }: BanTarget): Network | undefined {
  return by === 'address' && ipaddr.isValidCIDR(value) ? ipaddr.parseCIDR(value) : undefined
}

/** Returns the keys of the networks that contain the client's address. */
export function networksWith<T>(
  { remote }: Pick<BanCandidate, 'remote'>,
  networks: ReadonlyMap<T, Network>,
): readonly T[] {
  const text = addressOf(remote)
  if (networks.size === 0 || !ipaddr.isValid(text)) return []
  const address = ipaddr.parse(text)
  return [...networks].filter(([, network]) => isWithin(address, network)).map(([key]) => key)
}

function isWithin(address: Address, network: Network): boolean {
  return address.kind() === network[0].kind() && address.match(network)
}
