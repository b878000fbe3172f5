/** Process-wide settings that govern Node's TLS, and that the native TLS engine would ignore. */
import { constants, getFips } from 'node:crypto'
import tls from 'node:tls'

const FLAG = /^--(tls[-_]|trace[-_]tls|(enable|force)[-_]fips|openssl[-_](shared[-_])?config)/
const FLAG_BEFORE_VALUE = /^--(tls[-_](cipher[-_]list|keylog)|openssl[-_]config)$/
const CONFIG_FILE_FLAG = /^--(experimental-(default-)?)?config-file/

/** Returns the TLS flags among Node's arguments, with their values. */
export function tlsFlags(given: readonly string[] = process.execArgv): string[] {
  return given.filter((word, index) => FLAG.test(word) || FLAG_BEFORE_VALUE.test(given[index - 1] ?? ''))
}

/** Names a setting that only Node's TLS honours; undefined if there is none. */
export function nodeTlsSetting(
  { execArgv, env }: Pick<NodeJS.Process, 'execArgv' | 'env'> = process,
  isFips = getFips() === 1,
): string | undefined {
  if (isFips) return 'FIPS mode'
  const { NODE_OPTIONS: options = '', OPENSSL_CONF: configFile = '' } = env
  const [flag] = tlsFlags([...execArgv, ...options.split(/[\s"]+/)])
  if (flag !== undefined) return flag.replace(/=.*/, '')
  if (configFile !== '') return 'OPENSSL_CONF'
  // A build of Node.js may start with another list than its core list. So may a process whose flags are in a file.
  const hasFlagsInFile = execArgv.some(word => CONFIG_FILE_FLAG.test(word))
  const initialCiphers = hasFlagsInFile ? constants.defaultCoreCipherList : constants.defaultCipherList
  // An embedding program or a hook may have assigned these.
  if (tls.DEFAULT_CIPHERS !== initialCiphers) return 'tls.DEFAULT_CIPHERS'
  if (tls.DEFAULT_ECDH_CURVE !== 'auto') return 'tls.DEFAULT_ECDH_CURVE'
  if (tls.DEFAULT_MAX_VERSION !== 'TLSv1.3') return 'tls.DEFAULT_MAX_VERSION'
  return undefined
}
