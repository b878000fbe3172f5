/** The contents of the files that `init` and `join` write. */
import { join } from 'node:path'
import { Document, isScalar, visit } from 'yaml'
import { valueAt } from '../../src/config/config-keys.ts'
import {
  issueCertificate,
  voterRequest,
  type CertificateRequest,
} from '../../src/managed-etcd/certificate-authority.ts'
import type { ClusterToken } from './cluster-token.ts'
import { hostAndPort, type NodePlan } from './node-plan.ts'

export const CONFIG_FILE = 'node.yaml'
export const ADMIN_FILE = 'admin.env'
/** Each has `ca.pem`, `node.pem` and `node.key`, from the token's CA of that name. */
export const CERTIFICATE_FOLDERS = ['etcd', 'tls'] as const
type CertificateFolder = (typeof CERTIFICATE_FOLDERS)[number]

/** macOS and iOS reject a server certificate that is valid for more than 825 days, even from a private CA. */
const TLS_DAYS = 820

const SECTION_COMMENTS: Readonly<Record<string, string>> = {
  node: 'You can edit this file; "grapevine config print" lists all keys. Keep it private, because it holds the admin token.',
  mqtt: 'The plain MQTT port is disabled. Clients verify the TLS port with tls/ca.pem.',
  auth: 'Only the users of "grapevine users" can connect, and only their roles allow topics.',
  admin: 'The admin API and the dashboard, over HTTPS. Every node has the same token.',
  coordination: 'The voters run etcd, with mTLS. Keep their list the same on every node.',
  mesh: 'Links between nodes are always encrypted and authenticated.',
}

export function configText({ config, keys, copied }: NodePlan): string {
  const settings = new Document({})
  for (const key of keys) settings.setIn(key.split('.'), valueAt(config, key) ?? copied?.values[key])
  // Copied settings may contradict the comments on the defaults.
  const comments: Partial<typeof SECTION_COMMENTS> =
    copied === undefined ? SECTION_COMMENTS : { node: SECTION_COMMENTS['node'] }
  const document = new Document(settings.toJS(), { aliasDuplicateObjects: false })
  visit(document, {
    Pair(index, { key }) {
      if (isScalar(key)) {
        const comment = comments[String(key.value)]
        Object.assign(key, { commentBefore: comment && ` ${comment}`, spaceBefore: index !== 0 })
      }
      return visit.SKIP
    },
  })
  return document.toString({ lineWidth: 0 })
}

/** Creates the node's keys. Returns every file except the configuration, by its path in the node's directory. */
export function credentialFiles(token: ClusterToken, plan: NodePlan, nowMs: number): Map<string, string> {
  const files = new Map([[ADMIN_FILE, adminEnvironment(plan)]])
  for (const folder of CERTIFICATE_FOLDERS) {
    const authority = token.authorities[folder]
    const { cert, key } = issueCertificate(
      authority,
      certificateRequest(folder, plan.config.node.id, plan.host, plan.tlsNames),
      nowMs,
    )
    files
      .set(`${folder}/ca.pem`, authority.cert)
      .set(`${folder}/node.pem`, cert)
      .set(`${folder}/node.key`, key)
  }
  return files
}

/** Every node gets a voter's certificate for etcd, so that it can become a voter later. */
export function certificateRequest(
  folder: CertificateFolder,
  nodeId: string,
  host: string,
  tlsNames: readonly string[],
): CertificateRequest {
  if (folder === 'etcd') return voterRequest(nodeId, host)
  return {
    subject: nodeId,
    hosts: [host, 'localhost', '127.0.0.1', '::1', ...tlsNames],
    isClient: false,
    days: TLS_DAYS,
  }
}

function adminUrl({ host, config: { admin } }: NodePlan): string {
  const scheme = admin.tls.certFile === undefined ? 'http' : 'https'
  return `${scheme}://${hostAndPort(['0.0.0.0', '::'].includes(admin.host) ? host : admin.host, admin.port)}`
}

export function shellWord(text: string): string {
  return /^[\w./:=,-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`
}

function adminEnvironment(plan: NodePlan): string {
  const { token } = plan.config.admin
  const tokenLine =
    token === undefined
      ? '# The cluster has no admin.token. Pass your token from admin.operators with --token.'
      : `export GRAPEVINE_ADMIN__TOKEN=${shellWord(token)}`
  return `# Source this file in a shell, and then run commands such as: grapevine status
export GRAPEVINE_ADMIN_URL=${shellWord(adminUrl(plan))}
${tokenLine}
export GRAPEVINE_ADMIN_CA=${shellWord(join(plan.dir, 'tls/ca.pem'))}
`
}
