import { isIP } from 'node:net'
import { createSecureContext, type ConnectionOptions } from 'node:tls'
import { castGrpcError, Etcd3, type IOptions } from 'etcd3'
import type {
  CoordinationStoreStatus,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import type { EtcdAccess } from './etcd-access.ts'
import { decodeStatusResponse } from './status-response.ts'
import { decodeTxnResponse } from './txn-response.ts'

type CallOptions = NonNullable<Parameters<Etcd3['kv']['txn']>[1]>

interface PoolInternals {
  readonly hosts: readonly HostInternals[]
}

interface HostInternals {
  readonly channelCredentials: CredentialsInternals
  /** Closes the connection. */
  resetAllServices(): void
}

interface CredentialsInternals {
  _createSecureConnector?: (...args: unknown[]) => SecureConnector
}

interface SecureConnector {
  readonly connectionOptions?: ConnectionOptions
  /** grpc-js awaits this before each connection attempt. */
  waitForReady(): Promise<void>
}

const EMPTY = Buffer.alloc(0)

/**
 * etcd3's client plus two calls with custom codecs: `transact`, because etcd3's encoder allocates many objects per claim, and
 * `status`, because etcd3 does not decode all its fields.
 */
export class EtcdClient extends Etcd3 {
  /** etcd3 replaces its connection after any failed call, which ends every watch. It keeps the connection while this returns true. */
  isResponsive = (): boolean => false
  readonly #callOptions: CallOptions

  /** `callOptions` apply to every call. */
  constructor(
    options: Omit<IOptions, 'defaultCallOptions'>,
    callOptions: CallOptions,
    access: EtcdAccess = {},
  ) {
    super({ ...options, defaultCallOptions: callOptions })
    this.#callOptions = callOptions
    for (const host of (this.pool as unknown as PoolInternals).hosts) {
      adaptConnectors(host.channelCredentials, access)
      const reset = host.resetAllServices.bind(host)
      host.resetAllServices = () => {
        if (!this.isResponsive()) reset()
      }
    }
  }

  override close(): void {
    this.isResponsive = () => false
    super.close()
  }

  /** Sends a transaction encoded by `encodeTxnRequest`. Rejects with etcd3's error types. */
  transact(request: Buffer, callOptions: CallOptions): Promise<CoordinationTransactionResult> {
    return this.#call('KV', 'Txn', request, decodeTxnResponse, callOptions)
  }

  /** Requests the member's status. `quotaBytes`, if set, overrides the quota that etcd reports. */
  status(quotaBytes: number | undefined, callOptions: CallOptions): Promise<CoordinationStoreStatus> {
    const decode = (bytes: Buffer): CoordinationStoreStatus => decodeStatusResponse(bytes, quotaBytes)
    return this.#call('Maintenance', 'Status', EMPTY, decode, callOptions)
  }

  #call<T>(
    service: 'KV' | 'Maintenance',
    method: string,
    request: Buffer,
    decode: (bytes: Buffer) => T,
    callOptions: CallOptions,
  ): Promise<T> {
    const options = { ...this.#callOptions, ...callOptions }
    return this.pool.withConnection(
      service,
      ({ client, metadata }) =>
        new Promise((resolve, reject) => {
          client.makeUnaryRequest(
            `/etcdserverpb.${service}/${method}`,
            bytes => bytes,
            decode,
            request,
            metadata,
            options,
            (error, result) => {
              if (result === undefined) reject(castGrpcError(error ?? new Error('no response')))
              else resolve(result)
            },
          )
        }),
    )
  }
}

function adaptConnectors(credentials: CredentialsInternals, access: EtcdAccess): void {
  const create = credentials._createSecureConnector?.bind(credentials)
  if (create === undefined) return
  credentials._createSecureConnector = (...args) => {
    const connector = create(...args)
    const options = connector.connectionOptions
    if (options === undefined) return connector
    omitIpServerName(options)
    // etcd3 accepts only fixed certificates.
    connector.waitForReady = async () => {
      await access.refresh?.()
      const { rootCertificate: ca, certChain: cert, privateKey: key } = access.tls ?? {}
      options.secureContext = createSecureContext({ ca, cert, key })
    }
    return connector
  }
}

/**
 * grpc-js sends an IP address as the TLS server name and has no option to omit it. Node.js throws an error for that.
 * Without a server name, the certificate is verified against `host`, which is the same address.
 */
function omitIpServerName(options: ConnectionOptions): void {
  if (options.servername !== undefined && isIP(options.servername) !== 0) delete options.servername
}
