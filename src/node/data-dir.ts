import { hash, randomUUID } from 'node:crypto'
import { mkdir, open, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join, resolve } from 'node:path'
import { errorMessage, foreignDataDir, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import type { NoteFile } from '../../core/ports/note-file.ts'
import type { NodeId, DataDirIdentity } from '../../core/ids.ts'
import { tryParseJson } from '../../core/json-value.ts'
import { MANAGED_ETCD_DIR } from '../../core/managed-etcd-dir.ts'
import { describeAccount, makePrivate } from '../system/private-directory.ts'

const MARKER_FILE = 'grapevine.json'
/** Holds the member id under which the node last joined, if that differs from its configured id (after a failover). */
const NAME_FILE = 'joined-as'
/** Holds the machine's boot id while a replicated store is open and may have acknowledged writes that are not yet on disk. */
const RUN_FILE = 'machine-run'
/** Created by an operator, to make the next start use this directory even if its replica is newer. */
const DISCARD_FILE = 'discard-replica'
/** Releases up to 0.7.0 counted the lost events of each webhook in this file. */
const WEBHOOK_LOSS_FILE = 'webhook-losses'
/** Holds the versions of the queues, connectors and rules that the configuration had at the last start. */
const DECLARED_FILE = 'declared'
/** Holds the times of the node's recent crashes, and whether it is running. */
const CRASH_FILE = 'crashes'
/** Holds a line `FINGERPRINT KEY` for each admin token that the node has had; see `ReplacedTokens`. */
const TOKEN_FILE = 'admin-tokens'
/** The key in `TOKEN_FILE` of the token that `join` took from the cluster token, until the node has compared it with the other nodes'. */
export const INITIAL_TOKEN = 'initial'
/** Exists at the root of a freshly formatted ext4 volume. */
const LOST_AND_FOUND = 'lost+found'
const FORMAT = 1

/** Returns the parsed marker file, `grapevine.json`, or undefined if there is none. Throws DATA_DIR_FOREIGN or DATA_DIR_UNWRITABLE. */
export async function readMarker(dir: string): Promise<Record<string, unknown> | undefined> {
  const text = await unlessMissing(dir, readFile(join(dir, MARKER_FILE), 'utf8'))
  // Earlier versions left an empty marker if the disk was full during its first write; treat it as missing.
  if (text === undefined || text === '') return undefined
  const content = tryParseJson(text)
  if (typeof content !== 'object' || content === null || !('format' in content)) {
    throw foreignDataDir(
      `${join(resolve(dir), MARKER_FILE)} is not a valid Grapevine marker file; move the directory away or choose another one`,
    )
  }
  if (content.format !== FORMAT) {
    throw foreignDataDir(
      `${resolve(dir)} was written by a newer Grapevine (format ${String(content.format)}); upgrade, or choose another directory`,
    )
  }
  return { ...content }
}

/**
 * Marks a missing or empty directory as this node's, and checks that any other already is. Closes it to other accounts.
 * Throws DATA_DIR_UNWRITABLE or DATA_DIR_FOREIGN.
 */
export async function claimDataDir(dir: string, identity: DataDirIdentity): Promise<void> {
  await createDir(dir)
  const marker = await readMarker(dir)
  if (marker === undefined) {
    if ((await contentsOf(dir)).length > 0) {
      throw foreignDataDir(
        `${resolve(dir)} is not empty and not a Grapevine data directory; choose another with --node.dataDir`,
      )
    }
    await writeMarker(dir, { ...identity, id: randomUUID() })
    return
  }
  assertMarkerMatches(dir, marker, identity)
  await makePrivate(dir)
}

/** Throws DATA_DIR_FOREIGN unless a node with that identity can start on the directory. */
export function assertMarkerMatches(
  dir: string,
  marker: Readonly<Record<string, unknown>>,
  identity: DataDirIdentity,
): void {
  const { coordination } = marker
  if (coordination === 'migrating' || coordination === 'restoring') {
    const command = coordination === 'migrating' ? 'migrate' : 'restore'
    throw foreignDataDir(
      `"grapevine ${command}" has not finished with ${resolve(dir)}; if it was interrupted, run it again`,
    )
  }
  for (const key of ['cluster', 'node', 'coordination'] as const) {
    if (marker[key] === identity[key]) continue
    throw foreignDataDir(
      `${resolve(dir)} belongs to ${key} "${String(marker[key])}", this node has ${key} "${identity[key]}"; ` +
        (key === 'coordination' && coordination === 'embedded'
          ? 'to convert it with all its data, run: grapevine migrate --config FILE'
          : 'choose another with --node.dataDir, or move the old data away'),
    )
  }
}

/** Lists the directory's entries, except for the marker files, `lost+found` and the files of `join`. Throws DATA_DIR_UNWRITABLE. */
export async function contentsOf(dir: string): Promise<string[]> {
  const names = (await unlessMissing(dir, readdir(dir))) ?? []
  return names.filter(
    name => !name.startsWith(MARKER_FILE) && ![LOST_AND_FOUND, MANAGED_ETCD_DIR, TOKEN_FILE].includes(name),
  )
}

/**
 * Returns an id for this directory on this machine; a copy with another host name, path or marker inode gets a different id. A cloned
 * machine gets the same; see `lockId`. Throws DATA_DIR_FOREIGN or DATA_DIR_UNWRITABLE.
 */
export async function dataDirId(dir: string): Promise<string> {
  const marker = (await readMarker(dir)) ?? {}
  const id = typeof marker['id'] === 'string' ? marker['id'] : randomUUID()
  // Marker files written by earlier versions have no id.
  if (marker['id'] !== id) await writeMarker(dir, { ...marker, id })
  try {
    const { ino } = await stat(join(dir, MARKER_FILE), { bigint: true })
    const place = hash('sha256', `${hostname()} ${ino} ${resolve(dir)}`)
    return `${id}.${place.slice(0, 16)}`
  } catch (error) {
    throw unusable(dir, error)
  }
}

/** Identifies the lock of the open store during this `boot` of the machine. No two running processes get the same id. */
export async function lockId(dir: string, boot: string | undefined): Promise<string> {
  const { dev, ino, birthtimeNs } = await stat(join(dir, 'store', 'LOCK'), { bigint: true })
  return hash('sha256', `${boot ?? randomUUID()} ${dev} ${ino} ${birthtimeNs}`).slice(0, 16)
}

/** True if an operator has created the file `discard-replica`. Throws DATA_DIR_UNWRITABLE. */
export async function discardsReplica(dir: string): Promise<boolean> {
  return (await unlessMissing(dir, stat(join(dir, DISCARD_FILE)))) !== undefined
}

/** Creates or deletes the file `discard-replica`. Throws DATA_DIR_UNWRITABLE. */
export function setDiscardsReplica(dir: string, isDiscarded: boolean): Promise<void> {
  return writeNote(dir, DISCARD_FILE, isDiscarded ? '' : undefined)
}

/** Returns the member id under which the node last joined, by default `nodeId`. Throws DATA_DIR_UNWRITABLE. */
export async function lastJoinedName(dir: string, nodeId: NodeId): Promise<NodeId> {
  return (await readNote(dir, NAME_FILE)) ?? nodeId
}

/** Records `name` as the member id under which the stored data is written. A node calls this after joining. Throws DATA_DIR_UNWRITABLE. */
export function saveJoinedName(dir: string, nodeId: NodeId, name: NodeId): Promise<void> {
  return writeNote(dir, NAME_FILE, name === nodeId ? undefined : name)
}

/**
 * True if `saveOpenBootId` has left a boot id other than `run` on record, meaning that the store was not closed before a reboot, as after a
 * power failure. Throws DATA_DIR_UNWRITABLE.
 */
export async function wasLeftOpen(dir: string, run: string | undefined): Promise<boolean> {
  return ((await readNote(dir, RUN_FILE)) ?? run) !== run
}

/**
 * Records `run`, the boot id under which the store is open. Undefined deletes the record: pass it after closing the
 * store, or if a power failure need not be detected. Throws DATA_DIR_UNWRITABLE.
 */
export function saveOpenBootId(dir: string, run: string | undefined): Promise<void> {
  return writeNote(dir, RUN_FILE, run)
}

/** Makes `wasLeftOpen` true, so that the node recovers from its replica before it joins again. Throws DATA_DIR_UNWRITABLE. */
export function markIncomplete(dir: string): Promise<void> {
  return writeNote(dir, RUN_FILE, 'incomplete')
}

/** Returns the file for `readLossFile`. */
export function webhookLossFile(dir: string): NoteFile {
  return noteFile(dir, WEBHOOK_LOSS_FILE)
}

/** Returns the file of `CrashHistory`. */
export function crashFile(dir: string): NoteFile {
  return noteFile(dir, CRASH_FILE)
}

/** Returns the record of `ConfigFollower`. */
export function declaredFile(dir: string): NoteFile {
  return noteFile(dir, DECLARED_FILE)
}

export function tokenHistoryFile(dir: string): NoteFile {
  return noteFile(dir, TOKEN_FILE, 0o600)
}

function noteFile(dir: string, name: string, mode?: number): NoteFile {
  return { read: () => readNote(dir, name), write: text => writeNote(dir, name, text, mode) }
}

async function readNote(dir: string, name: string): Promise<string | undefined> {
  const text = await unlessMissing(dir, readFile(join(dir, name), 'utf8'))
  return text?.trim() || undefined
}

/** Writes the file `name` atomically and with fsync, or deletes it if `text` is undefined. */
async function writeNote(dir: string, name: string, text: string | undefined, mode?: number): Promise<void> {
  const file = join(dir, name)
  try {
    if (text === undefined) return await rm(file, { force: true })
    await writeFile(`${file}.new`, `${text}\n`, { flush: true, mode })
    await rename(`${file}.new`, file)
    // Errors are ignored, because some file systems cannot fsync a directory.
    await open(dir)
      .then(folder => folder.sync().finally(() => folder.close()))
      .catch(() => undefined)
  } catch (error) {
    throw unusable(dir, error)
  }
}

/** Writes the marker file, `grapevine.json`, atomically and with fsync. Throws DATA_DIR_UNWRITABLE. */
export async function writeMarker(dir: string, content: Readonly<Record<string, unknown>>): Promise<void> {
  await createDir(dir)
  await makePrivate(dir)
  await writeNote(dir, MARKER_FILE, JSON.stringify({ format: FORMAT, ...content }, null, 2))
}

/** Deletes the marker file, `grapevine.json`. Throws DATA_DIR_UNWRITABLE. */
export function removeMarker(dir: string): Promise<void> {
  return writeNote(dir, MARKER_FILE, undefined)
}

/**
 * Deletes a directory that has a marker file. A missing or empty directory is ignored; any other is refused with DATA_DIR_FOREIGN.
 */
export async function removeMarkedDir(dir: string): Promise<void> {
  const entries = await unlessMissing(dir, readdir(dir))
  if (entries === undefined || entries.length === 0) return
  if ((await readMarker(dir)) === undefined) {
    throw foreignDataDir(
      `${resolve(dir)} has no ${MARKER_FILE}, so it was not deleted; delete it manually if it is no longer needed`,
    )
  }
  await rm(dir, { recursive: true })
}

function createDir(dir: string): Promise<unknown> {
  return mkdir(dir, { recursive: true, mode: 0o700 }).catch((error: unknown) => {
    throw unusable(dir, error)
  })
}

/** Resolves with undefined if `read` finds no such file or directory. Any other failure becomes DATA_DIR_UNWRITABLE. */
function unlessMissing<T>(dir: string, read: Promise<T>): Promise<T | undefined> {
  return read.catch((error: unknown) => {
    if (systemErrorCode(error) === 'ENOENT') return undefined
    throw unusable(dir, error)
  })
}

function unusable(dir: string, error: unknown): GrapevineError {
  return new GrapevineError(
    'DATA_DIR_UNWRITABLE',
    `the data directory ${resolve(dir)} cannot be used (${systemErrorCode(error) ?? errorMessage(error)}); ` +
      `check its path and free space, and that ${describeAccount()} may write to it, or choose another with --node.dataDir`,
    { cause: error },
  )
}
