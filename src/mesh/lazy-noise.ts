import type { ConnectionEncrypter } from '@libp2p/interface'
import type { NoiseComponents } from '@libp2p/noise'

/**
 * Noise, loaded by the first connection that negotiates it. Only the oldest release does, and the library with its WebAssembly ciphers would
 * cost every node start-up time and memory.
 */
export function lazyNoise(components: NoiseComponents): ConnectionEncrypter {
  let loaded: Promise<ConnectionEncrypter> | undefined
  const load = (): Promise<ConnectionEncrypter> =>
    (loaded ??= import('@libp2p/noise').then(({ noise }) => noise()(components)))
  return {
    protocol: '/noise',
    secureOutbound: async (connection, options) => (await load()).secureOutbound(connection, options),
    secureInbound: async (connection, options) => (await load()).secureInbound(connection, options),
  }
}
