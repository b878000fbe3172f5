/** Validates the files that a configuration names, using the same functions as startup but starting nothing. */
import { access, constants, stat } from 'node:fs/promises'
import { readEtcdAccess } from '../../../coordination/etcd/etcd-access.ts'
import { readCaFile } from '../../auth/http-caller.ts'
import { configKeys, valueAt } from '../../config/config-keys.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { readTls } from '../../connectors/types/read-tls.ts'
import { readSecret } from '../../connectors/types/secret-files.ts'
import { errorMessage, systemErrorCode } from '../../../core/errors.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { readTlsFiles } from '../../listeners/tls-files.ts'
import { systemPorts } from '../../system/system-ports.ts'
import { AdminCertificate } from './admin-certificate.ts'
import { loadAdminJwtVerifier } from './admin-jwt.ts'
import { adminTokenFile } from './admin-token-file.ts'
import { warnIfUnrestricted } from './auth-warnings.ts'
import { logChangingNames } from './binding-notices.ts'
import { tlsOptions } from './listener-options.ts'
import { loadAccess } from './load-access.ts'
import { NodeHooks } from './node-hooks.ts'
import { checkTlsEngine } from './tls-engines.ts'

/**
 * Returns a message per `file` or `*File` setting that names an unreadable file or, if there are none, the first problem that each loader
 * finds. Warnings go to `logger`; an unreadable connector secret is only a warning.
 */
export async function fileFaults(config: NodeConfig, logger: Logger): Promise<string[]> {
  await warnOfUnreadableSecrets(config, logger)
  const values = [
    ...configKeys().map(({ path }) => [path, valueAt(config, path)] as const),
    ...config.mqtt.listeners.flatMap(({ name, tls = {} }) =>
      Object.entries(tls).map(([key, value]) => [`mqtt.listeners: ${name}: tls.${key}`, value] as const),
    ),
  ]
  // The files of `auth.postgres` may be in `node.secretsDir`; `loadAccess` checks them.
  const files = values.filter(([path]) => /[.a-z][fF]ile$/.test(path) && !path.startsWith('auth.postgres.'))
  const unreadable = await Promise.all(files.map(([path, file]) => readingFault(path, file)))
  const faults = unreadable.filter(fault => fault !== undefined)
  if (faults.length > 0) return faults

  const { coordination, mqtt } = config
  const { certFile, keyFile, ...tls } = mqtt.tls
  const uses: Promise<unknown>[] = [Promise.resolve(config).then(checkTlsEngine)]
  const ports = systemPorts(logger)
  if (certFile !== undefined && keyFile !== undefined)
    uses.push(readTlsFiles({ ...tls, certFile, keyFile }, ports))
  for (const tls of mqtt.listeners.map(tlsOptions)) if (tls) uses.push(readTlsFiles(tls, ports))
  uses.push(
    NodeHooks.load(config, ports).then(async hooks => {
      await loadAccess(config, ports, hooks.access)
      logChangingNames(config, hooks.access.authenticate !== undefined, logger)
      if (hooks.access.authorize === undefined) warnIfUnrestricted(config, logger)
      const file = adminTokenFile(config, hooks.access)
      if (file !== undefined)
        logger.info(
          "the admin API requires the token that the node generates in this file; run commands as the node's user, and let scripts send it as a bearer token, or set admin.token",
          { event: 'admin.token-generated', file },
        )
    }),
  )
  uses.push(AdminCertificate.load(config, ports), loadAdminJwtVerifier(config, ports))
  uses.push(readCaFile(config.auth.caFile), checkConnectorCertificates(config))
  if (coordination.store === 'etcd') uses.push(readEtcdAccess(coordination.etcd, coordination.etcd.endpoints))
  const problems = (await Promise.allSettled(uses)).flatMap(use =>
    use.status === 'rejected' ? [errorMessage(use.reason)] : [],
  )
  // `loadAccess` also reads the CA file if JWT or HTTP authentication is configured.
  return [...new Set(problems)]
}

/** An unreadable connector secret is only a warning: the node starts without it, and reads it again at each reconnect. */
async function warnOfUnreadableSecrets({ connectors, node }: NodeConfig, logger: Logger): Promise<void> {
  for (const connector of connectors) {
    const { tls, headerFiles = {} } = connector as typeof connector &
      Partial<Record<'tls' | 'headerFiles', Record<string, unknown>>>
    const keys = Object.entries<unknown>({ ...connector, ...tls }).filter(([key]) => key.endsWith('File'))
    for (const [, file] of [...keys, ...Object.entries(headerFiles)]) {
      if (typeof file !== 'string') continue
      await readSecret(node.secretsDir, file).catch((error: unknown) =>
        logger.warn('the connector cannot connect until its secret file is readable', {
          event: 'connector.secret-unreadable',
          connector: connector.name,
          error: errorMessage(error),
        }),
      )
    }
  }
}

/** Rejects if a connector's TLS files are readable but invalid. */
async function checkConnectorCertificates({ connectors, node }: NodeConfig): Promise<void> {
  for (const connector of connectors) {
    const { tls = {} } = connector as { tls?: Parameters<typeof readTls>[0] }
    const read = (file: string): Promise<string> => readSecret(node.secretsDir, file)
    const files = [tls.caFile, tls.certFile, tls.keyFile].filter(file => file !== undefined)
    const reads = await Promise.allSettled(files.map(read))
    if (files.length === 0 || reads.some(({ status }) => status === 'rejected')) continue
    await readTls(tls, { readSecret: read }).catch((error: unknown) => {
      throw new Error(`connector ${connector.name}: ${errorMessage(error)}`, { cause: error })
    })
  }
}

async function readingFault(path: string, file: unknown): Promise<string | undefined> {
  if (typeof file !== 'string') return undefined
  try {
    // The loaders read the contents, each up to its own size limit.
    if (!(await stat(file)).isFile()) throw new Error('it is not a regular file')
    await access(file, constants.R_OK)
    return undefined
  } catch (error) {
    const code = systemErrorCode(error)
    const what = code === 'ENOENT' ? 'does not exist' : `cannot be read (${code ?? errorMessage(error)})`
    return `${path}: ${file} ${what}; correct the file or its path (relative paths start at the working directory)`
  }
}
