/**
 * Returns the IP address of an `address:port` string (`ByteStream.remote`). IPv4-mapped IPv6 addresses are returned as
 * IPv4.
 */
export function addressOf(remote: string): string {
  return remote.slice(0, remote.lastIndexOf(':')).replace(/^::ffff:/, '')
}
