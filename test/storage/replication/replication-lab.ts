import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import type { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { CrashDisk, openingIds } from '../../../sim/world/crash-disk.ts'
import { ProcessClock } from '../../../sim/world/process-clock.ts'
import type { InSyncRecord, NamedReplica } from '../../../core/ports/replication/in-sync-record.ts'
import { rowsUnder } from '../../../core/key-ranges.ts'
import { isReplicated } from '../../../src/storage/replication/replicated-keys.ts'
import { ReplicatedStore } from '../../../src/storage/replication/replicated-store.ts'
import {
  decodeReplicationFrame,
  type ReplicationFrame,
  type ReplicaState,
  encodeOperations,
  encodeState,
} from '../../../src/storage/replication/replication-frames.ts'
import { LocalStoreReplication } from '../../../src/storage/replication/local-store-replication.ts'
import { allocate, bodyEnd, seal } from '../../../src/storage/record-seal.ts'
import { silentLogger as logger } from '../../support/silent-logger.ts'
import { FaultFreeMesh, type MeshTransport } from '../../support/simulated/fault-free-mesh.ts'
import { openIntegrity } from '../../../sim/world/sim-startup.ts'

/** Issues an id each time a disk is opened. All labs share it, so that ids stay unique when a test copies rows between labs. */
const nextOpening = openingIds()

export const OWNER_KEYS = [
  'coordination/epoch',
  'outbox/z/0000000000000001',
  'seen-life',
  'seen/1',
  'session/a/0',
  'session/a/1/x',
  'session/a/2/0000000000000001',
  'session/a/2/0000000000000002',
  'session/b/0',
  'session/b/1/é',
  'session/ü/0',
]

interface Process {
  readonly clock: ProcessClock
  readonly transport: MeshTransport
  readonly incarnation: number
}

interface Owner extends Process {
  readonly store: ReplicatedStore
}

/** Simulates a store's owner, its replica host (the follower), their network, and the record of in-sync replicas. */
export class ReplicationLab {
  readonly #clock = new VirtualClock(() => setImmediate())
  readonly #network = new FaultFreeMesh(this.#clock)
  readonly #random: SeededRandom
  readonly #options
  readonly ownerDisk: CrashDisk
  readonly followerDisk: CrashDisk
  #owner!: Owner
  #follower!: Process & { readonly replication: LocalStoreReplication }
  #incarnations = 0
  #machineRun = 1
  /** The replica that the simulated replica record currently lists as in sync, and thus eligible for failover. */
  #record: NamedReplica | undefined
  /** Every state of the owner's replicated rows, in order. An in-sync replica must equal the last committed (`#floor`) or a later one. */
  #states: { readonly incarnation: number; readonly sequence: number; readonly content: string }[] = []
  #floor = 0
  #content = new Map<string, string>()
  /** The follower's disk as of its last simulated fsync; a power loss reverts the disk to it. */
  #earlier = new Map<string, Uint8Array>()
  /** If true, the owner writes a key whenever it receives a frame from the replica host. */
  isBusy = false
  /** If true, the replica cannot be opened because its disk is full. */
  isFull = false
  /** Nodes that were disconnected by their peer. */
  readonly disconnects: string[] = []
  /** The frames that the current owner process has sent. */
  sent: ReplicationFrame[] = []
  /** If true, the replica host sends its state in the format of releases that have no change log. */
  isHostOld = false
  /** Extra time that each write to the record of in-sync replicas takes. */
  recordDelayMs = 0
  #ownerBoot = 1
  #writes = 0

  private constructor(random: SeededRandom) {
    this.#random = random
    // Half of the labs use limits small enough to be hit constantly.
    const isTight = random.fraction() < 0.5
    const bounds = isTight
      ? { changesBytesMax: 60, backlogBytesMax: 300, entriesMax: 8 }
      : { changesBytesMax: 1e6, backlogBytesMax: 1e6, entriesMax: 100 }
    this.#options = { ...bounds, random, lagMs: 1000, replicaCount: 1 }
    this.ownerDisk = new CrashDisk(random, nextOpening)
    this.followerDisk = new CrashDisk(random, nextOpening)
  }

  static async begin(random: SeededRandom): Promise<ReplicationLab> {
    const lab = new ReplicationLab(random)
    await lab.#startOwner()
    await lab.#startFollower()
    return lab
  }

  get committed(): number {
    return this.#owner.store.committed
  }

  get isInSync(): boolean {
    return this.#record !== undefined
  }

  advance(ms: number): Promise<void> {
    return this.#clock.advance(ms)
  }

  put(key: string, value: string, isNew = false): number {
    const operation = { type: 'put', key, value: sealed(key, value) } as const
    const isFresh = isNew && !this.#content.has(key)
    const sequence = this.#owner.store.append([isFresh ? { ...operation, isNew: true } : operation])
    if (!key.startsWith('retained/')) this.#content.set(key, value)
    this.#noteState(sequence)
    return sequence
  }

  delete(key: string): void {
    const sequence = this.#owner.store.append([{ type: 'del', key }])
    this.#content.delete(key)
    this.#noteState(sequence)
  }

  own(key: string): string | undefined {
    return text(this.ownerDisk.entries.get(key))
  }

  /** Sends the owner's changes before their local commit, as a node with a stalled disk does. */
  sendUncommitted(): void {
    this.#owner.store.pass()
  }

  /** Reads through the owner's replicated store, as its journals do. */
  async read(key: string): Promise<string | undefined> {
    for await (const [found, value] of rowsUnder(this.#owner.store, key))
      if (found === key) return text(value)
    return undefined
  }

  replicaValue(key: string): string | undefined {
    return text(this.followerDisk.entries.get(key))
  }

  /** Makes the replica host send the owner its stored replica state, falsified by `changes`. */
  claim(changes: Partial<ReplicaState>): void {
    const state = JSON.parse(this.replicaValue('copy') ?? '') as {
      name: string
      life: number
      number: number
    }
    this.#follower.transport.send(
      'owner',
      'copies',
      encodeState({ ...state, incarnation: state.life, ...changes }),
    )
  }

  /** Sends a commit group with one put from the owner, bypassing the owner's store. */
  sendGroup(number: number, key: string, value: string): void {
    for (const frame of encodeOperations('group', number, [{ type: 'put', key, value: Buffer.from(value) }]))
      this.#owner.transport.send('follower', 'copies', frame)
  }

  async link(forMs = 5): Promise<void> {
    const ends = [this.#owner, this.#follower] as const
    const [owner, follower] = ends.map(({ transport, incarnation }, i) => ({
      nodeId: i === 0 ? 'owner' : 'follower',
      incarnation,
      peerId: transport.self.peerId,
      addresses: [],
    }))
    assert.ok(owner !== undefined && follower !== undefined)
    this.#owner.transport.setMembers([follower])
    this.#follower.transport.setMembers([owner])
    await this.advance(forMs)
  }

  cut(): void {
    this.#owner.transport.setMembers([])
    this.#follower.transport.setMembers([])
  }

  /** Starts shutting the follower down; its links stay up. */
  closeFollower(): void {
    void this.#follower.replication.close()
  }

  /** Crashes and restarts the owner; `isMachine` also simulates a reboot. `whileDown` runs in between. */
  async restartOwner({ isMachine = false, whileDown = (): void => undefined } = {}): Promise<void> {
    this.#end(this.#owner, this.ownerDisk)
    if (isMachine) this.#ownerBoot++
    whileDown()
    await this.#startOwner()
    await this.link()
  }

  /** Makes the current contents of the follower's disk survive a power loss. */
  syncFollower(): void {
    this.#earlier = new Map(this.followerDisk.entries)
  }

  /** Restarts the replica host. `isMachine` simulates a power loss, which discards unsynced writes. */
  async restartFollower(isMachine: boolean): Promise<void> {
    this.#end(this.#follower, this.followerDisk)
    if (isMachine) {
      this.#machineRun++
      this.followerDisk.entries.clear()
      for (const [key, value] of this.#earlier) this.followerDisk.entries.set(key, value)
    }
    await this.#startFollower()
    await this.link()
  }

  /**
   * Asserts that the follower's replica has every committed write, if the replica record names it and it dates from the host's current boot.
   * One call in ten, at random, also runs `syncFollower`.
   */
  check(when: string): void {
    const { committed } = this.#owner.store
    const floor = this.#states.findIndex(
      ({ incarnation, sequence }) => incarnation === this.#owner.incarnation && sequence === committed,
    )
    if (committed > 0) this.#floor = Math.max(this.#floor, floor)
    const { entries } = this.followerDisk
    const mark = text(entries.get('copy'))
    if (this.#random.fraction() < 0.1) this.syncFollower()
    if (this.#record === undefined || mark === undefined) return
    const { name, machineRun } = JSON.parse(mark) as { readonly name: string; readonly machineRun: string }
    if (name !== this.#record.name || machineRun !== String(this.#machineRun)) return
    const copy = new Map(Array.from(entries, ([key, value]) => [key, text(value) ?? '']))
    copy.delete('copy')
    copy.delete('copy-disk')
    const allowed = this.#states.slice(this.#floor).map(({ content }) => content)
    assert.ok(
      allowed.includes(serialize(copy)),
      `${when}: the copy is ${serialize(copy)}, not ${allowed.join('\nor ')}`,
    )
  }

  #noteState(sequence: number): void {
    this.#states.push({ incarnation: this.#owner.incarnation, sequence, content: serialize(this.#content) })
  }

  #startProcess(nodeId: string): Process {
    const clock = new ProcessClock(this.#clock, 0, error => {
      throw error
    })
    const transport = this.#network.transport(nodeId)
    const incarnation = ++this.#incarnations
    const disconnect = transport.disconnect.bind(transport)
    transport.disconnect = peer => {
      this.disconnects.push(peer)
      disconnect(peer)
    }
    transport.start(nodeId, incarnation)
    return { clock, transport, incarnation }
  }

  async #startOwner(): Promise<void> {
    const process = this.#startProcess('owner')
    const { clock, transport, incarnation } = process
    const onFrame = transport.onFrame.bind(transport)
    transport.onFrame = (channel, heard) =>
      onFrame(channel, (from, frame) => {
        if (this.isBusy) this.put('session/busy', String(++this.#writes))
        heard(from, frame)
      })
    const send = transport.send.bind(transport)
    this.sent = []
    transport.send = (peer, channel, frame) => {
      this.sent.push(decodeReplicationFrame(frame) as ReplicationFrame)
      return send(peer, channel, frame)
    }
    const integrity = openIntegrity(this.ownerDisk, { clock, logger })
    const store = new ReplicatedStore(integrity.store)
    await store.openChangeLog({ ...this.#options, machineRun: String(this.#ownerBoot) })
    const places = {
      list: () => Promise.resolve([]),
      open: () => Promise.reject(new Error('nothing is kept here')),
      delete: () => Promise.resolve(),
    }
    const replication = new LocalStoreReplication(
      { store, integrity, places, transport, clock, logger },
      { ...this.#options, machineRun: '' },
    )
    replication.begin(incarnation, this.#replicaRecord(clock), clock)
    replication.replicateTo(['follower'])
    this.#owner = { ...process, store }
    const rows = [...this.ownerDisk.entries].filter(([key]) => isReplicated(key))
    this.#content = new Map(rows.map(([key, value]) => [key, text(value) ?? '']))
    this.#noteState(0)
  }

  async #startFollower(): Promise<void> {
    const process = this.#startProcess('follower')
    const { clock, transport } = process
    const send = transport.send.bind(transport)
    transport.send = (peer, channel, bytes) => {
      const frame = decodeReplicationFrame(bytes)
      return send(peer, channel, this.isHostOld && frame?.type === 'state' ? encodeState(frame) : bytes)
    }
    const places = {
      list: () => Promise.resolve(this.followerDisk.entries.size > 0 ? ['owner'] : []),
      open: () =>
        this.isFull
          ? Promise.reject(new Error('no space left'))
          : Promise.resolve(this.followerDisk.open(clock)),
      delete: () => Promise.resolve(),
    }
    const integrity = openIntegrity(new CrashDisk(this.#random, nextOpening), { clock, logger })
    const store = new ReplicatedStore(integrity.store)
    const replication = new LocalStoreReplication(
      { store, integrity, places, transport, clock, logger },
      { ...this.#options, machineRun: String(this.#machineRun) },
    )
    this.#follower = { ...process, replication }
    let isRestored = false
    void replication.restore().then(() => (isRestored = true))
    while (!isRestored) await this.advance(10)
  }

  #end({ clock, transport }: Process, disk: CrashDisk): void {
    clock.kill()
    void transport.close()
    disk.crash()
  }

  /** Simulates the record of in-sync replicas. It writes one value at a time, and learns of each write's success after a delay. */
  #replicaRecord(clock: ProcessClock): InSyncRecord {
    const listeners: (() => void)[] = []
    const replicaRecord = { possible: this.#record === undefined ? [] : [this.#record] }
    let written = this.#record
    let wanted = this.#record
    let isWriting = false
    const write = (): void => {
      if (isWriting || wanted === written) return
      isWriting = true
      const writing = wanted
      clock.schedule(this.recordDelayMs + this.#random.fraction() * 5, () => {
        this.#record = writing
        clock.schedule(this.#random.fraction() * 50, () => {
          isWriting = false
          written = writing
          replicaRecord.possible = [writing, wanted].filter(copy => copy !== undefined)
          for (const listener of listeners) listener()
          write()
        })
      })
    }
    return {
      get possible() {
        return replicaRecord.possible
      },
      get hasInSyncReplica() {
        return written !== undefined
      },
      want: ([copy]) => {
        wanted = copy
        if (copy !== undefined) replicaRecord.possible = [...replicaRecord.possible, copy]
        for (const listener of listeners) listener()
        write()
      },
      onChanged: listener => listeners.push(listener),
    }
  }
}

export function sealed(key: string, value: string): Uint8Array {
  const bytes = allocate('session', Buffer.byteLength(value))
  bytes.write(value, 2)
  return seal(key, bytes)
}

/** Decodes a value as text, without its header and checksum if it is a sealed record. */
function text(value: Uint8Array | undefined): string | undefined {
  if (value === undefined) return undefined
  const isSealed = (value[0] as number) < 0x20
  return Buffer.from(isSealed ? value.subarray(2, bodyEnd(value)) : value).toString()
}

function serialize(content: ReadonlyMap<string, string>): string {
  return JSON.stringify([...content].sort(([a], [b]) => (a < b ? -1 : 1)))
}
