/** Parses addresses and ports. The conversions of `host:port` return any other text unchanged. */
import { isIP } from 'node:net'

const HOST_PORT = /^(?:\[([\da-f:.]+)\]|([\w.-]+)):(\d{1,5})$/i

export function toHttpUrl(address: string, isTls = false): string {
  return split(address) === undefined ? address : `${isTls ? 'https' : 'http'}://${address}`
}

export function toMultiaddr(address: string): string {
  const found = split(address)
  return found === undefined ? address : `/${found.protocol}/${found.host}/tcp/${found.port}`
}

/** Changes the TCP port of a multiaddr. */
export function withPort(multiaddr: string, change: (port: number) => number): string {
  return multiaddr.replace(/(?<=\/tcp\/)\d+/, port => String(change(Number(port))))
}

/** Parses `FIRST-LAST`, or a single port. Returns undefined for any other text. */
export function parsePortRange(text: string): { first: number; last: number } | undefined {
  const [, from, to = from] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? []
  const [first, last] = [Number(from), Number(to)]
  return first >= 1 && first <= last && last <= 65_535 ? { first, last } : undefined
}

function split(address: string): { protocol: string; host: string; port: number } | undefined {
  const [, bracketed, name = '', digits] = HOST_PORT.exec(address) ?? []
  const host = bracketed ?? name
  const port = Number(digits)
  const version = isIP(host)
  const isMalformedIp = version === 0 && (bracketed !== undefined || /^[\d.]*$/.test(host))
  if (isMalformedIp || port < 1 || port > 65_535) return undefined
  return { protocol: version === 0 ? 'dns' : `ip${version}`, host, port }
}
