import { EtcdLeaseInvalidError } from 'etcd3'
import { errorMessage, GrapevineError } from '../../core/errors.ts'

/** Classification of etcd and gRPC errors. `FAULTS` has the operator advice for each, except `other`. */
export type EtcdFaultName = (typeof FAULTS)[number][0] | 'other'

/**
 * A classified call failure. `refused`: etcd rejected the call; it was not applied, except that a `no-space` call may have
 * been if etcd's alarm was not yet raised. `notSent`: it never left this process, or the member did not propose it or
 * rejected its auth token, so another attempt may succeed. `unknown`: anything else; it may have been applied, or may still be.
 */
export interface EtcdFault {
  readonly kind: 'refused' | 'notSent' | 'unknown'
  readonly name: EtcdFaultName
  readonly reason: string
  /** True for the faults in `STANDING`, such as a wrong password or a full etcd, which persist until an operator fixes them. */
  readonly isStanding: boolean
}

/** gRPC status codes with which etcd refuses a request, provided the message is etcd's own. */
const REFUSALS = new Set([3, 5, 7, 8, 9, 11, 16])

/** Error texts of calls that were never sent, or that the etcd member did not propose. */
const NOT_SENT = [
  'No connection established',
  'Channel closed before call started',
  'Channel has been shut down',
  'Name resolution failed',
  'Waiting for LB pick',
  'etcdserver: no leader',
  'etcdserver: rpc not supported for learner',
  'etcdserver: too many requests',
  'raft proposal dropped',
  'belongs to another etcd cluster',
]

/** Pattern and operator advice for each fault. The first match wins. */
const FAULTS = [
  [
    'wrong-host-name',
    /ERR_TLS_CERT_ALTNAME_INVALID|does not match certificate/,
    'etcd’s certificate does not match the host name; use a name or address from the certificate in coordination.etcd.endpoints, or reissue it with this name',
  ],
  [
    'certificate-outdated',
    /certificate has expired|certificate is not yet valid|CERT_HAS_EXPIRED|alert certificate expired/,
    'a certificate has expired or is not yet valid; renew it, and check the clocks of both machines',
  ],
  [
    'not-trusted',
    /unable to verify|self[- ]signed certificate|unable to get (local )?issuer|certificate signature failure/,
    'etcd’s certificate is not signed by a trusted CA; set coordination.etcd.caFile to the CA that signed it',
  ],
  [
    'client-certificate',
    /alert (bad certificate|certificate required|unknown ca|unsupported certificate|certificate unknown|certificate revoked|access denied)|ALERT_CERTIFICATE/i,
    'etcd rejected this node’s client certificate, or none was sent; set coordination.etcd.certFile and keyFile to one signed by a CA that etcd trusts',
  ],
  [
    'no-tls',
    /wrong version number|packet length too long/,
    'the endpoint does not speak TLS; use http:// in coordination.etcd.endpoints, or correct the port',
  ],
  [
    'not-etcd',
    /Protocol error|Received HTTP status code|unknown (service|method)|UNIMPLEMENTED|invalid content-type/i,
    'the endpoint is not etcd’s client port; correct coordination.etcd.endpoints (the client port is usually 2379, not the peer port 2380)',
  ],
  [
    'wrong-password',
    /invalid user ID or password|user name not found/,
    'etcd rejected the user name or password; correct coordination.etcd.username or the content of passwordFile (trailing spaces are part of the password)',
  ],
  [
    'auth-disabled',
    /authentication is not enabled/,
    'authentication is disabled in this etcd; remove coordination.etcd.username and passwordFile, or enable authentication in etcd',
  ],
  [
    'forbidden',
    /etcdserver: permission denied|user name is empty/,
    'this etcd user lacks permission for the cluster’s keys; set coordination.etcd.username and passwordFile, and grant the user readwrite with --prefix on /grapevine/<cluster>/',
  ],
  ['token-unknown', /the auth token expired/, 'the token is renewed automatically'],
  [
    'no-space',
    /database space exceeded|NOSPACE/,
    'etcd is full (NOSPACE) and rejects writes; compact and defragment it, raise --quota-backend-bytes if necessary, then run `etcdctl alarm disarm`',
  ],
  [
    'corrupt',
    /corrupt cluster|alarm:CORRUPT|data inconsistency/i,
    'etcd detected data corruption (CORRUPT) and rejects writes; restore the affected member from the others',
  ],
  [
    'no-leader',
    /no leader|leader changed|raft proposal dropped|not leader/,
    'etcd has no leader: its members have no quorum; start the missing members, or fix the network between them',
  ],
  [
    'learner',
    /not supported for learner/,
    'this etcd member is a learner and serves no requests until it is promoted (`etcdctl member promote`); list the voting members in coordination.etcd.endpoints',
  ],
  [
    'other-cluster',
    /belongs to another etcd cluster/,
    'correct coordination.etcd.endpoints, which must list members of one cluster, or rejoin that member to the cluster',
  ],
  [
    'overloaded',
    /too many requests|request timed out/,
    'etcd is overloaded or its disk is slow; check its disk latency and its log',
  ],
  [
    'name-unknown',
    /Name resolution failed|ENOTFOUND/,
    'the host name cannot be resolved; correct the endpoint or the DNS',
  ],
  [
    'no-connection',
    /Failed to connect|Waiting for LB pick|The operation was aborted/,
    'the connection timed out; start etcd, correct the endpoint, or use https:// if that port speaks TLS',
  ],
  [
    'no-connection',
    /ECONNREFUSED|ECONNRESET|EHOSTUNREACH|ENETUNREACH|ETIMEDOUT|No connection established|Channel closed/,
    'start etcd, or correct the endpoint',
  ],
  ['late', /Deadline exceeded|DEADLINE_EXCEEDED/, 'the etcd request timed out'],
] as const satisfies readonly (readonly [name: string, pattern: RegExp, advice: string])[]

/** Faults that an operator must fix before a node can start, as opposed to etcd being unreachable. */
export const NEEDS_OPERATOR: ReadonlySet<EtcdFaultName> = new Set<EtcdFaultName>([
  'not-etcd',
  'not-trusted',
  'wrong-host-name',
  'certificate-outdated',
  'client-certificate',
  'no-tls',
  'wrong-password',
  'auth-disabled',
  'forbidden',
  'learner',
  'other-cluster',
])

/** Faults with which etcd keeps refusing this node's calls, or at least its writes, until an operator fixes them. */
const STANDING: ReadonlySet<EtcdFaultName> = new Set<EtcdFaultName>([
  'wrong-password',
  'auth-disabled',
  'forbidden',
  'no-space',
  'corrupt',
])

export function etcdFault(error: unknown): EtcdFault {
  const reason = faultReason(error)
  const message = errorMessage(error)
  const name = faultOf(message)?.[0] ?? 'other'
  const isStanding = STANDING.has(name)
  if (error instanceof EtcdLeaseInvalidError)
    return { kind: 'refused', name, reason: 'lease not found', isStanding }
  if (NOT_SENT.some(text => message.includes(text))) return { kind: 'notSent', name, reason, isStanding }
  const code = Number(/^\d+/.exec(message)?.[0] ?? NaN)
  const isRefusal = REFUSALS.has(code) && message.includes('etcdserver: ')
  return { kind: isRefusal ? 'refused' : 'unknown', name, reason, isStanding }
}

/** Returns the error as one line without gRPC and OpenSSL boilerplate, followed by advice if there is any. */
export function faultReason(error: unknown): string {
  const message = errorMessage(error)
  // This store's own errors are already formatted.
  if (error instanceof GrapevineError) return message
  const text = message
    .replace(/^\d+ [A-Z_]+: /, '')
    .replace(/^No connection established\. Last error: (Error( \[\w+\])?: )?/, '')
    .replace(/[\s.]*Resolution note:.*$/s, '')
    .replace(/^null$/, 'no connection')
    .replace(/\s*\(\d{4}-[\dT:.-]+Z\)$/, '')
    .replace(/[0-9A-F]+:error:[0-9A-F]+:SSL routines:[^:]*:(?:ssl\/)?([^:]+):.*$/s, '$1')
    .replace(/; if the root CA is installed locally, try .*$/, '')
    .replace(/\s+/g, ' ')
    .trim()
    .slice(0, 200)
  const advice = faultOf(message)?.[2]
  return advice === undefined ? text : `${text}: ${advice}`
}

function faultOf(message: string): (typeof FAULTS)[number] | undefined {
  return FAULTS.find(([, pattern]) => pattern.test(message))
}
