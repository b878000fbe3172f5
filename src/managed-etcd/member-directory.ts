import { existsSync } from 'node:fs'
import { access, constants, mkdir, open, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { parseRecord } from '../../coordination/records/json-record.ts'
import { errorMessage, foreignDataDir, GrapevineError } from '../../core/errors.ts'
import type { NodeConfig } from '../config/schema.ts'
import { MANAGED_ETCD_DIR } from '../../core/managed-etcd-dir.ts'
import { makePrivate } from '../system/private-directory.ts'

const REQUESTS = ['init', 'init --force', 'init --force --empty', 'join --force'] as const
/** A `grapevine etcd` command that waits in the directory until the supervisor carries it out, once. */
export type MemberRequest = (typeof REQUESTS)[number]

/** The member that the data belongs to. A founder learns its ids only when its etcd responds. */
export interface MemberIdentity {
  readonly clusterId?: string
  readonly memberId?: string
  /** etcd's cluster version when the member last ran. */
  readonly clusterVersion?: string | undefined
  /** True after `init --force`: the cluster may be used before a majority of the voters has joined. */
  readonly isForced?: boolean
}

const REQUEST_FILE = 'request'
const IDENTITY_FILE = 'member.json'
/** Marks etcd's data until its member has served. It lies inside the data, so that it never applies to data that an operator puts back. */
const UNUSED_FILE = 'unused'
/** A configured directory may be the root of a disk that other programs use too. */
const OWN_ENTRY = /^(etcd-data|request|member\.json|lost\+found)(\.|$)/

/** `coordination.etcd.managed.dataDir`: etcd's own data, the member's identity, and a pending request. */
export class MemberDirectory {
  /** etcd's `--data-dir`. */
  readonly dataPath: string
  readonly #path: string
  readonly #nodeId: string

  constructor({ node, coordination }: NodeConfig) {
    this.#path = resolve(coordination.etcd.managed.dataDir ?? join(node.dataDir, MANAGED_ETCD_DIR))
    this.#nodeId = node.id
    this.dataPath = join(this.#path, 'etcd-data')
  }

  get hasData(): boolean {
    return existsSync(join(this.dataPath, 'member', 'wal'))
  }

  /** True if a forced recovery has prepared a new cluster, whose data `installRecoveredData` has yet to put in place. */
  get hasRecoveredData(): boolean {
    return existsSync(`${this.dataPath}.recovered`)
  }

  /**
   * Creates the directory, or checks that it is this node's, and closes it to other accounts. Throws DATA_DIR_UNWRITABLE or
   * DATA_DIR_FOREIGN.
   */
  async open(): Promise<void> {
    await mkdir(this.#path, { recursive: true, mode: 0o700 })
      .then(() => access(this.#path, constants.W_OK))
      .catch((error: unknown) => {
        throw new GrapevineError(
          'DATA_DIR_UNWRITABLE',
          `cannot write to the etcd directory (${errorMessage(error)}); check node.dataDir or coordination.etcd.managed.dataDir, its owner and, under systemd, ReadWritePaths`,
        )
      })
    await this.readIdentity()
    await makePrivate(this.#path, name => OWN_ENTRY.test(name))
  }

  async readIdentity(): Promise<MemberIdentity> {
    const text = await this.#read(IDENTITY_FILE)
    if (text === undefined) return {}
    const identity = parseRecord(Buffer.from(text))
    if (identity?.['nodeId'] === this.#nodeId) return identity
    throw foreignDataDir(
      `${join(this.#path, IDENTITY_FILE)} is corrupt or belongs to a node other than ${this.#nodeId}; correct node.id, or move that directory away`,
    )
  }

  saveIdentity(identity: MemberIdentity): Promise<void> {
    return this.#write(IDENTITY_FILE, JSON.stringify({ ...identity, nodeId: this.#nodeId }))
  }

  async readRequest(): Promise<MemberRequest | undefined> {
    const text = await this.#read(REQUEST_FILE)
    return REQUESTS.find(request => request === text)
  }

  saveRequest(request: MemberRequest | undefined): Promise<void> {
    return this.#write(REQUEST_FILE, request)
  }

  /**
   * Moves the data, if any, to `etcd-data.old`, and an earlier copy from there to the next free `etcd-data.old.N`. Deletes data that
   * has never been used, so that failed attempts to join leave no copies. etcd must not be running.
   */
  async setDataAside(): Promise<void> {
    if (!existsSync(this.dataPath)) return
    if (existsSync(join(this.dataPath, UNUSED_FILE))) return rm(this.dataPath, { recursive: true })
    const old = `${this.dataPath}.old`
    let number = 1
    while (existsSync(`${old}.${number}`)) number++
    if (existsSync(old)) await rename(old, `${old}.${number}`)
    await rename(this.dataPath, old)
  }

  /** Prepares the place for the data of a new member, after `setDataAside`. It counts as unused until `markDataUsed`. */
  async createData(): Promise<void> {
    await mkdir(this.dataPath, { mode: 0o700 })
    await writeFile(join(this.dataPath, UNUSED_FILE), '')
  }

  markDataUsed(): Promise<void> {
    return rm(join(this.dataPath, UNUSED_FILE), { force: true })
  }

  /** Passes `use` an unused path on this disk, and deletes whatever is there afterwards. */
  async withScratch<T>(use: (path: string) => Promise<T>): Promise<T> {
    const path = `${this.dataPath}.scratch`
    const remove = (): Promise<void> => rm(path, { recursive: true, force: true })
    await remove()
    return use(path).finally(remove)
  }

  commitRecoveredData(path: string): Promise<void> {
    return rename(path, `${this.dataPath}.recovered`)
  }

  /** Replaces the member's data with the recovered data. Safe to repeat after a crash. etcd must not be running. */
  async installRecoveredData(): Promise<void> {
    await this.saveRequest(undefined)
    await this.setDataAside()
    await this.saveIdentity({ isForced: true })
    await rename(`${this.dataPath}.recovered`, this.dataPath)
  }

  async #read(name: string): Promise<string | undefined> {
    const file = join(this.#path, name)
    return existsSync(file) ? readFile(file, 'utf8') : undefined
  }

  /** Replaces the file, or deletes it if `text` is undefined. Both are durable, so that a power failure cannot revive a request. */
  async #write(name: string, text: string | undefined): Promise<void> {
    const file = join(this.#path, name)
    if (text === undefined) await rm(file, { force: true })
    else {
      await writeFile(`${file}.new`, text, { flush: true })
      await rename(`${file}.new`, file)
    }
    const folder = await open(this.#path)
    await folder.sync().finally(() => folder.close())
  }
}
