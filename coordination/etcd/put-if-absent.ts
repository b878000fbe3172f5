import { isAbsent } from '../store/store-calls.ts'
import type { EtcdAccess } from './etcd-access.ts'
import { etcdRequest, type EtcdTarget } from './etcd-request.ts'
import { ProtobufReader } from './protobuf-reader.ts'
import { encodeAuthenticateRequest, encodeLeaseRequest, encodeTxnRequest } from './txn-request.ts'

/** Timeout for each call to etcd. */
const TIMEOUT_MS = 2000

/** Creates a key with a TTL unless it exists, without loading the etcd client. Rejects if all endpoints fail. */
export async function putIfAbsent(
  endpoints: readonly string[],
  { tls, auth }: EtcdAccess,
  { key, value, ttlMs }: { readonly key: string; readonly value: Uint8Array; readonly ttlMs: number },
): Promise<void> {
  const putThrough = async (url: string): Promise<void> => {
    let target: EtcdTarget = { url, tls }
    /** Makes one call and returns a reader at the response's field 2: the auth token or the lease id. */
    const call = async (method: string, request: Uint8Array): Promise<ProtobufReader> => {
      const reader = new ProtobufReader(await etcdRequest(target, method, request, TIMEOUT_MS))
      while (reader.field() !== 2) reader.skip()
      return reader
    }
    if (auth !== undefined) {
      const token = (await call('Auth/Authenticate', encodeAuthenticateRequest(auth))).binary().toString()
      target = { ...target, token }
    }
    const leaseId = (await call('Lease/LeaseGrant', encodeLeaseRequest(Math.ceil(ttlMs / 1000)))).longNumber()
    const put = { type: 'put', key, value, leaseId } as const
    const request = encodeTxnRequest({ compare: [isAbsent(key)], success: [put], failure: [] })
    await etcdRequest(target, 'KV/Txn', request, TIMEOUT_MS)
  }
  // Try all endpoints at once, so that one that is down causes no delay.
  await Promise.any(endpoints.map(putThrough))
}
