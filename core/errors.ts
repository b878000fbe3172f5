/**
 * Error codes reported to operators, each with its meaning. Protocol errors of peers and clients are values (reason codes) and do not
 * appear here; a broken invariant throws a plain `Error`, which stops the node if nothing catches it.
 *
 * The message of a `GrapevineError` with one of these codes should say what happened, what it means and what to do.
 */
export const errorCodes = {
  CONFIG_INVALID: 'the configuration is invalid; the node was not started',
  CONFIG_FILE_UNREADABLE: 'the configuration file cannot be read or is not YAML',
  PORT_IN_USE: 'a required port is in use by another process',
  ADDRESS_UNAVAILABLE: 'a listen address does not exist on this machine or is not permitted',
  TLS_FILES_UNUSABLE: 'a certificate or key file of a TLS listener is missing, unreadable or invalid',
  DATA_DIR_UNWRITABLE: 'the data directory cannot be created or written',
  DATA_DIR_FOREIGN: 'the data directory belongs to another cluster, node, coordinator or program',
  DATA_DIR_LOCKED: 'the data directory is locked by another process',
  AUTH_FILE_INVALID: 'a password or ACL file cannot be read or written, or has an invalid line',
  STORE_CORRUPT: 'the local store is corrupt',
  REPLICA_SUPERSEDED: 'a promoted replica was itself failed over, so its data is obsolete',
  HEAP_TOO_SMALL: 'the stored data does not fit in the heap; no data is lost',
  STORE_FAILED: 'a write to the local store failed or stalled; the node stops',
  BACKUP_FAILED: 'a backup could not be taken or saved',
  BACKUP_INVALID: 'a backup file is unreadable, truncated, corrupt or from another node',
  CLUSTER_TOKEN_INVALID: 'the cluster token is unreadable, truncated, or from another cluster',
  SETUP_FAILED: 'grapevine init or join cannot write its files, or would overwrite others',
  CLUSTER_TOO_OLD: 'running members are too old to share a cluster with this version',
  CLUSTER_CONFLICT: 'a setup, migration, restore or etcd command conflicts with the state of the cluster',
  ETCD_UNREACHABLE: 'no configured etcd endpoint responded in time',
  ETCD_FILES_UNUSABLE: 'a file needed to connect to etcd is missing, unreadable or invalid',
  ETCD_REFUSED: 'the etcd endpoint rejected this node, or this node does not trust the endpoint',
  ETCD_UNSUPPORTED: 'the etcd version is too old',
  ETCD_NOT_FOUND: 'no etcd executable was found on PATH',
  NODE_ID_TAKEN: 'a live member of the cluster already has this node id',
  COORDINATION_CLOSED: 'the coordination store was closed during a call',
  COORDINATION_UNAVAILABLE: 'the coordination store did not respond in time',
  ADMIN_UNREACHABLE: 'no Grapevine node responds at the admin address',
  ADMIN_REFUSED: 'a node refused the admin request',
  MEMBER_SILENT: 'another cluster member did not respond over the mesh',
  SESSION_UNKNOWN: 'no session exists with that client id',
  NODE_UNKNOWN: 'no member of the cluster has that node id',
  TOPIC_INVALID: 'a topic name or filter is invalid in MQTT or exceeds a configured limit',
  MESSAGE_INVALID: 'the message given to node.publish() is malformed or too large; nothing was published',
  MESSAGE_REFUSED: 'the broker refused the message given to node.publish()',
  SUBSCRIPTION_REFUSED: 'the broker refused the filter given to node.subscribe()',
  NODE_UNAVAILABLE: 'the embedded node is stopped, draining, suspended or full',
} as const

export type ErrorCode = keyof typeof errorCodes

/** An error with a code and a message for operators. `cause` holds the original error, if there is one. */
export class GrapevineError extends Error {
  override readonly name = 'GrapevineError'
  readonly code: ErrorCode

  constructor(code: ErrorCode, message: string, options?: ErrorOptions) {
    super(message, options)
    this.code = code
  }
}

export function clusterConflict(message: string): GrapevineError {
  return new GrapevineError('CLUSTER_CONFLICT', message)
}

export function backupFailed(message: string): GrapevineError {
  return new GrapevineError('BACKUP_FAILED', message)
}

export function backupInvalid(message: string): GrapevineError {
  return new GrapevineError('BACKUP_INVALID', message)
}

export function configError(message: string): GrapevineError {
  return new GrapevineError('CONFIG_INVALID', message)
}

export function foreignDataDir(message: string): GrapevineError {
  return new GrapevineError('DATA_DIR_FOREIGN', message)
}

/** Returns the `code` of a thrown value, such as `EADDRINUSE`, or undefined if there is no string `code`. */
export function systemErrorCode(error: unknown): string | undefined {
  if (typeof error !== 'object' || error === null || !('code' in error)) return undefined
  return typeof error.code === 'string' ? error.code : undefined
}

/** Returns the message of a thrown value, without a stack trace. */
export function errorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

/** For the `catch` of a file operation: returns undefined if the file does not exist, and rethrows any other error. */
export function ignoreMissing(error: unknown): undefined {
  if (systemErrorCode(error) !== 'ENOENT') throw error
  return undefined
}
