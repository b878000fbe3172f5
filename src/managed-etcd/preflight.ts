/** Checks that a voter can run an etcd member, before it changes the membership. */
import { X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import { readEtcdAccess } from '../../coordination/etcd/etcd-access.ts'
import { GrapevineError } from '../../core/errors.ts'
import { votersOf } from '../config/etcd-voters.ts'
import type { NodeConfig } from '../config/schema.ts'
import { checkProgram } from './etcd-program.ts'

/** Object ids of the extended key usages serverAuth and clientAuth. */
const USAGES = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2']

/** Does nothing unless the node is a voter. Throws ETCD_NOT_FOUND, ETCD_UNSUPPORTED or ETCD_FILES_UNUSABLE. */
export async function checkVoter({ node, coordination: { etcd } }: NodeConfig, nowMs: number): Promise<void> {
  const self = votersOf(etcd).find(({ nodeId }) => nodeId === node.id)
  if (self === undefined) return
  const { tls } = await readEtcdAccess(etcd, etcd.endpoints)
  const fault = tls?.certChain && certificateFault(tls.certChain, tls.rootCertificate, self.host, nowMs)
  if (fault !== undefined)
    throw new GrapevineError(
      'ETCD_FILES_UNUSABLE',
      `coordination.etcd.certFile: ${etcd.certFile ?? ''} ${fault}; use the files that "grapevine etcd certs DIR" creates in DIR/voters/${node.id}`,
    )
  await checkProgram(etcd.managed.program, 'set coordination.etcd.managed.program')
}

function certificateFault(
  chain: Buffer,
  authorities: Buffer,
  host: string,
  nowMs: number,
): string | undefined {
  const own = new X509Certificate(chain)
  const trusted = certificatesOf(authorities)
  if (!certificatesOf(chain).some(link => trusted.some(({ publicKey }) => link.verify(publicKey))))
    return 'is not signed by the CA in coordination.etcd.caFile'
  if (nowMs < Date.parse(own.validFrom) || nowMs > Date.parse(own.validTo))
    return `is valid only from ${own.validFrom} to ${own.validTo}`
  if ((isIP(host) === 0 ? own.checkHost(host, { subject: 'never' }) : own.checkIP(host)) === undefined)
    return `does not have this voter's host, ${host}, as a subject alternative name`
  const usages = (own.keyUsage as string[] | undefined) ?? USAGES
  return USAGES.every(usage => usages.includes(usage))
    ? undefined
    : 'must allow both serverAuth and clientAuth'
}

function certificatesOf(bundle: Buffer): X509Certificate[] {
  const blocks = String(bundle).match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []
  return blocks.map(pem => new X509Certificate(pem))
}
