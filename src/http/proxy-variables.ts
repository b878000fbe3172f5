const LOOPBACK = /^(localhost|.+\.localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])$/

/**
 * Returns the proxies for a client of `url`, from the usual variables. The empty string means none. undici applies `NO_PROXY` itself.
 *
 * A proxy on another machine cannot reach this machine's loopback addresses, so these are exempt unless `NO_PROXY` is set and empty.
 */
export function proxiesFor(url: URL, isLoopbackDirect: boolean): { httpProxy: string; httpsProxy: string } {
  const isDirect = LOOPBACK.test(url.hostname) && (isLoopbackDirect || variable('no_proxy') !== '')
  if (isDirect) return { httpProxy: '', httpsProxy: '' }
  return { httpProxy: proxyIn('http_proxy'), httpsProxy: proxyIn('https_proxy') }
}

/** Like curl, accepts a proxy without a scheme. The error does not quote the value, which may contain a password. */
function proxyIn(name: string): string {
  const value = variable(name) ?? ''
  if (value === '') return value
  const proxy = value.includes('://') ? value : `http://${value}`
  if (!URL.canParse(proxy))
    throw new Error(`${name.toUpperCase()} is not a URL like http://proxy.example.com:3128`)
  return proxy
}

function variable(name: string): string | undefined {
  // eslint-disable-next-line no-restricted-globals -- by convention these variables apply to a whole process, also to an embedded node
  const { env } = process
  return env[name] ?? env[name.toUpperCase()]
}
