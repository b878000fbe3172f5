/** Converts `host:port` to an HTTP URL or a multiaddr. Any other text is returned unchanged. */
import { isIP } from 'node:net'

const HOST_PORT = /^(?:\[([\da-f:.]+)\]|([\w.-]+)):(\d{1,5})$/i

export function toHttpUrl(address: string): string {
  return split(address) === undefined ? address : `http://${address}`
}

export function toHttpsUrl(address: string): string {
  return split(address) === undefined ? address : `https://${address}`
}

export function toMultiaddr(address: string): string {
  const found = split(address)
  return found === undefined ? address : `/${found.protocol}/${found.host}/tcp/${found.port}`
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
