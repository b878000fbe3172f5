import { BlockList, isIP, SocketAddress } from 'node:net'
import { addressOf } from '../../core/address-of.ts'

/** A set of proxy addresses and CIDR networks, such as 10.0.0.0/8. */
export class TrustedProxies {
  readonly #list = new BlockList()

  constructor(proxies: readonly string[]) {
    for (const proxy of proxies) {
      const [address = '', bits] = proxy.split('/')
      if (bits === undefined) this.#list.addAddress(address, familyOf(address))
      else this.#list.addSubnet(address, Number(bits), familyOf(address))
    }
  }

  has(address: string): boolean {
    return this.#list.check(address, familyOf(address))
  }

  /**
   * Returns the client's `address:port`, given the connection's peer and its X-Forwarded-For header. Each proxy appends the address of its
   * own peer, so the header is read from the right, and only while the hop that wrote the entry is trusted: a client can forge the rest.
   */
  forwardedClient(peer: string, forwardedFor: string): string {
    let client = peer
    for (const entry of forwardedFor.split(',').reverse()) {
      const hop = this.has(addressOf(client)) ? parseHop(entry.trim()) : undefined
      if (hop === undefined) break
      client = hop
    }
    return client
  }
}

/**
 * Normalizes an IP address so that bans and limits match it; an IPv4-mapped one becomes IPv4. Undefined if `text` is not an address or
 * has an IPv6 zone (`%eth0`).
 */
export function canonicalAddress(text: string): string | undefined {
  if (isIP(text) === 0 || text.includes('%')) return undefined
  return new SocketAddress({ address: text, family: familyOf(text) }).address.replace(/^::ffff:(?=\d+\.)/, '')
}

/** Accepts an address with or without a port; some proxies send `203.0.113.7:4711` or `[2001:db8::7]:4711`. A missing port is 0. */
function parseHop(entry: string): string | undefined {
  const [, host = entry, port = '0'] =
    /^\[(.+)\](?::(\d{1,5}))?$/.exec(entry) ?? /^([\d.]+):(\d{1,5})$/.exec(entry) ?? []
  const address = canonicalAddress(host)
  return address === undefined || Number(port) > 0xffff ? undefined : `${address}:${Number(port)}`
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIP(address) === 6 ? 'ipv6' : 'ipv4'
}
