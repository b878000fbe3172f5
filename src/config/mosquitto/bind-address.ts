import { isIP } from 'node:net'
import type { ConfListener } from './parse-conf.ts'
import type { Place, Report } from './report.ts'

export interface BindAddress {
  readonly host: string
  /** True if Mosquitto would listen on `::` for IPv6 only. Grapevine's `::` accepts IPv4 too. */
  readonly isIpv6Only: boolean
}

/** Combines a listener's address, `socket_domain` and `bind_interface` into one host. */
export function bindAddress({ host: given, options }: ConfListener, at: Place, report: Report): BindAddress {
  const domain = options.get('socket_domain')
  const family = domain === undefined ? 0 : domain.value === 'ipv4' ? 4 : 6
  const loopback = family === 6 ? '::1' : '127.0.0.1'
  let host = given !== undefined && isIP(given) === 6 && /^[0:.]+$/.test(given) ? '::' : given
  if (host === 'localhost' && family !== 0) host = loopback

  const device = options.get('bind_interface')
  if (device !== undefined) {
    host ??= loopback
    if (/^lo0?$/.test(String(device.value)) && /^(127(\.\d+){3}|::1|localhost)$/.test(host))
      report.note(device, `converted to the address ${host}; Grapevine binds to one IPv4 or IPv6 address`)
    else
      report.fault(
        device,
        'has no equivalent: Grapevine binds to addresses; remove this line and put the interface’s address in the listener line',
      )
  }

  if (host === undefined) return { host: family === 4 ? '0.0.0.0' : '::', isIpv6Only: family === 6 }
  if (isIP(host) === 0 && !/^[\w.-]+$/.test(host)) report.fault(at, 'expected an IP address or a host name')
  else if (domain !== undefined && isIP(host) !== family)
    report.fault(domain, `needs an IPv${family} address in the listener line`)
  else if (isIP(host) === 0)
    report.note(at, 'Grapevine listens on only the first IPv4 or IPv6 address of a host name')
  return { host, isIpv6Only: host === '::' }
}
