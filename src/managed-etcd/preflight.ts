/** Checks that a voter can run an etcd member, before it changes the membership. */
import { X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { certificatesOf, readEtcdAccess } from '../../coordination/etcd/etcd-access.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { votersOf } from '../config/etcd-voters.ts'
import type { NodeConfig } from '../config/schema.ts'
import { programVersion } from './etcd-program.ts'

/** Object ids of the extended key usages serverAuth and clientAuth. */
const USAGES = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2']
const RETRY_MS = 1000
const LOG_EVERY_RETRIES = 30

/** Throws ETCD_NOT_FOUND, ETCD_UNSUPPORTED or ETCD_FILES_UNUSABLE. */
export async function checkVoter(config: NodeConfig, nowMs: number): Promise<void> {
  const fault = validityFault(await checkCertificate(config), nowMs)
  if (fault !== undefined) throw new GrapevineError('ETCD_FILES_UNUSABLE', fault)
  await programVersion(config.coordination.etcd)
}

/** A machine may boot before NTP has set its clock, or before its certificate is renewed. Throws like `checkCertificate`. */
export async function untilCertificateValid(
  config: NodeConfig,
  { clock, logger }: { readonly clock: Pick<Clock, 'wallNow'>; readonly logger: Logger },
): Promise<void> {
  let certificate = await checkCertificate(config)
  for (let retries = 0; ; retries++) {
    const reason = validityFault(certificate, clock.wallNow())
    if (reason === undefined) return
    if (retries % LOG_EVERY_RETRIES === 0)
      logger.error('the node starts as soon as its etcd certificate is valid', {
        event: 'etcd.certificate-not-valid',
        reason,
      })
    await delay(RETRY_MS)
    // During a renewal, the certificate and the key briefly do not match.
    certificate = await checkCertificate(config).catch(() => certificate)
  }
}

/** Returns a voter's certificate, checked except for its dates; undefined for other nodes and without TLS. Throws ETCD_FILES_UNUSABLE. */
export async function checkCertificate({
  node,
  coordination: { etcd },
}: NodeConfig): Promise<X509Certificate | undefined> {
  const self = votersOf(etcd).find(({ nodeId }) => nodeId === node.id)
  if (self === undefined) return undefined
  const { tls } = await readEtcdAccess(etcd, etcd.endpoints)
  const fault = tls?.certChain && certificateFault(tls.certChain, tls.rootCertificate, self.host)
  if (fault !== undefined)
    throw new GrapevineError(
      'ETCD_FILES_UNUSABLE',
      `coordination.etcd.certFile: ${etcd.certFile ?? ''} ${fault}; run "grapevine join --renew", or without a cluster token use the files that "grapevine etcd certs DIR" creates in DIR/voters/${node.id}`,
    )
  return tls?.certChain && new X509Certificate(tls.certChain)
}

function certificateFault(chain: Buffer, authorities: Buffer, host: string): string | undefined {
  const own = new X509Certificate(chain)
  const trusted = certificatesOf(authorities)
  if (!certificatesOf(chain).some(link => trusted.some(({ publicKey }) => link.verify(publicKey))))
    return 'is not signed by the CA in coordination.etcd.caFile'
  if ((isIP(host) === 0 ? own.checkHost(host, { subject: 'never' }) : own.checkIP(host)) === undefined)
    return `does not have this voter's host, ${host}, as a subject alternative name`
  const usages = (own.keyUsage as string[] | undefined) ?? USAGES
  return USAGES.every(usage => usages.includes(usage))
    ? undefined
    : 'must allow both serverAuth and clientAuth'
}

function validityFault(certificate: X509Certificate | undefined, nowMs: number): string | undefined {
  if (certificate === undefined) return undefined
  const { validFrom, validTo } = certificate
  if (nowMs >= Date.parse(validFrom) && nowMs <= Date.parse(validTo)) return undefined
  return `coordination.etcd.certFile is valid only from ${validFrom} to ${validTo}, and the time is ${new Date(nowMs).toISOString()}; set the clock, or renew the certificate`
}
