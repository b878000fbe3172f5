/**
 * The workload of users and tenants. Every namespace has a publisher and a reader, with the same topics and the same client ids for the
 * reader. An operator keeps revoking and restoring each reader's access, whatever the faults, and restores it for good at the end.
 */
import { pause } from '../../core/backoff.ts'
import { errorMessage } from '../../core/errors.ts'
import type { QueueOptions } from '../../core/ports/queues.ts'
import type { Random } from '../../core/ports/random.ts'
import { fullName } from '../../core/directory/tenant-names.ts'
import type { NamespaceOutcome, Revocation } from '../checkers/checker.ts'
import type { ClientProfile, DesiredSubscription } from '../clients/client-profile.ts'
import { History } from '../clients/history.ts'
import { SimClient } from '../clients/sim-client.ts'
import { editDirectory, type DirectoryEdit } from '../world/directory-admin.ts'
import { PASSWORD_HASH } from '../world/sim-users.ts'
import type { World } from '../world/world.ts'

/** This tenant is revoked by deleting it. It has no queue, because a deleted queue is not declared again. */
const DELETED_TENANT = 'temp'
/** Undefined is the root namespace. */
export const NAMESPACES = [undefined, 'acme', 'beta', DELETED_TENANT]

export const userQueues: readonly QueueOptions[] = ['inbox', 'acme:inbox', 'beta:inbox'].map(name => ({
  name,
  filters: ['u/#'],
  maxBytes: 2 ** 40,
  inflightMax: 3,
  ackTimeoutMs: 4000,
  attemptsMax: 3,
}))

const ACL = ['#', '$queue/#'].map(topic => ({ permission: 'allow', action: 'all', topic }))
/** The last two must not lead into `acme` from another namespace. */
const TOPICS = ['u/0', 'u/1', 'u/2', '$queue/inbox/direct', '$tenant/acme/u/0', '$queue/acme:inbox/direct']
const PATCH = { isPatch: true }
const POLL_MS = 100

export class UserWorkload implements NamespaceOutcome {
  readonly tenant: string | undefined
  readonly history = new History()
  readonly revocations: Revocation[] = []
  readonly lasting: SimClient[] = []
  readonly #world: World
  readonly #random: Random
  readonly #isRoaming: boolean
  readonly #publisher: SimClient
  #isOver = false

  constructor(world: World, tenant: string | undefined, isRoaming: boolean) {
    this.#world = world
    this.tenant = tenant
    this.#isRoaming = isRoaming
    this.#random = world.random(this.#name('users'))
    this.#publisher = this.#client(this.#name('publisher'), { username: this.#name('writer') })
    this.#addReader('qos0', { filter: 'u/#', qos: 0 })
    this.#addReader('qos2', { filter: tenant === undefined ? 'u/#' : '#', qos: 2 })
    this.#addReader('retained', { filter: 'u/#', qos: 1 }, { cleanStart: true, expirySeconds: 0 })
    this.#addReader('shared', { filter: 'u/#', group: 'readers', qos: 1 })
    this.#addReader('outside', { filter: '$tenant/#', qos: 1 })
    if (tenant === DELETED_TENANT) return
    this.#addReader('queue', { filter: '$queue/inbox', qos: 1 })
    this.#addReader('stream', { filter: '$stream/inbox', qos: 1 })
  }

  start(): void {
    for (const client of this.lasting) void this.#roam(client)
    void this.#publish()
    void this.#operate()
  }

  windDown(): void {
    this.#isOver = true
  }

  async #roam(client: SimClient): Promise<void> {
    for (;;) {
      await this.#wait(0, 4000)
      client.connect()
      await this.#wait(2000, 20_000)
      if (this.#isOver) return
      client.dropConnection(false)
    }
  }

  async #publish(): Promise<void> {
    while (!this.#isOver) {
      const topic = this.#choose(TOPICS)
      this.#publisher.publish(topic, this.#choose([0, 1, 2]), { retain: topic === 'u/0' })
      await this.#wait(100, 600)
    }
  }

  async #operate(): Promise<void> {
    for (;;) {
      const isLast = this.#isOver
      while ((await this.#edit(this.#grant)) === undefined && isLast) await this.#wait(500, 1000)
      if (isLast) return
      await this.#wait(2000, 7000)
      if (!this.#isOver) await this.#revoke()
    }
  }

  /** Writes every record, because the store may have lost any of them. */
  readonly #grant: DirectoryEdit = async ({ users, roles, tenants }) => {
    const passwordHash = PASSWORD_HASH
    const superuser = this.tenant !== undefined
    if (this.tenant !== undefined) await tenants.put(this.tenant, {}, {})
    await roles.put(this.#name('reading'), { acl: ACL }, {})
    await users.put(this.#name('writer'), { passwordHash, superuser, acl: ACL }, {})
    return users.put(this.#name('reader'), { passwordHash, roles: [this.#name('reading')] }, {})
  }

  async #revoke(): Promise<void> {
    const { clock, trace } = this.#world
    const [how, edit] = this.#choose(Object.entries(this.#revokingEdits()))
    const requestedMs = clock.now()
    const confirmation = await this.#edit(edit)
    trace.note(this.#name('reader'), `${how}: ${confirmation ? 'confirmed' : 'not confirmed'}`)
    await this.#wait(3000, 15_000)
    if (confirmation) this.revocations.push({ how, requestedMs, ...confirmation, untilMs: clock.now() })
  }

  #revokingEdits(): Record<string, DirectoryEdit> {
    if (this.tenant === DELETED_TENANT)
      return { 'tenant deleted': ({ tenants }) => tenants.delete(DELETED_TENANT, {}) }
    const reader = this.#name('reader')
    return {
      'role removed': ({ users }) => users.put(reader, { roles: [] }, PATCH),
      'role emptied': ({ roles }) => roles.put(this.#name('reading'), { acl: [] }, {}),
      'user disabled': ({ users }) => users.put(reader, { disabled: true }, PATCH),
      'user deleted': ({ users }) => users.delete(reader, {}),
    }
  }

  /** Resolves with undefined unless every member confirmed. It has no timeout, because an abandoned grant could undo a later revocation. */
  async #edit(
    edit: DirectoryEdit,
  ): Promise<Pick<Revocation, 'confirmedMs' | 'confirmedBy' | 'resumedMs'> | undefined> {
    const { clock, nodes, trace } = this.#world
    while (!nodes.some(({ isReady }) => isReady)) await pause(clock, POLL_MS)
    const node = this.#choose(nodes.filter(({ isReady }) => isReady))
    const { broker } = node
    const crash = Promise.withResolvers<never>()
    const watch = clock.repeat(POLL_MS, () => {
      if (node.broker !== broker) crash.reject(new Error('the process has ended'))
    })
    try {
      const members = await Promise.race([editDirectory(node, edit), crash.promise])
      if (members.some(({ sequence }) => sequence === null)) return undefined
      const confirmedBy = nodes.filter(({ name }) => members.some(({ nodeId }) => nodeId === name))
      const resumedMs = this.#watchSuspended(nodes.filter(other => !confirmedBy.includes(other)))
      return { confirmedMs: clock.now(), resumedMs, confirmedBy: confirmedBy.map(({ nodeId }) => nodeId) }
    } catch (error) {
      trace.note(node.nodeId, `change to ${this.#name('reader')} failed: ${errorMessage(error)}`)
      return undefined
    } finally {
      watch.cancel()
    }
  }

  #watchSuspended(nodes: World['nodes']): Revocation['resumedMs'] {
    const resumedMs = new Map<string, number>()
    for (const { nodeId, broker, isStopped } of nodes) {
      if (broker === undefined || (!isStopped && broker.coordinator.mayAcknowledge())) continue
      resumedMs.set(nodeId, Infinity)
      broker.coordinator.addListener({
        onResumed: () => {
          if (resumedMs.get(nodeId) === Infinity) resumedMs.set(nodeId, this.#world.clock.now())
        },
      })
    }
    return resumedMs
  }

  #addReader(
    name: string,
    subscription: Omit<DesiredSubscription, 'barrier'>,
    profile: Partial<ClientProfile> = {},
  ): void {
    const answer = () => ({ reasonCode: 0, delayMs: this.#random.fraction() * 1000 })
    const client = this.#client(`user-${name}`, { username: this.#name('reader'), answer, ...profile })
    client.subscribe({ ...subscription, barrier: 'local' })
  }

  #client(clientId: string, profile: Partial<ClientProfile>): SimClient {
    const world = this.#world
    const { clock, trace } = world
    const nodeIds = world.workersFor(clientId)
    const home = this.#isRoaming ? undefined : this.#choose(nodeIds)
    const client = new SimClient(
      { clock, trace, nodeIds, history: this.history, dial: (id, listener) => world.node(id).dial(listener) },
      {
        clientId,
        home,
        version: 5,
        cleanStart: false,
        expirySeconds: 40 * 86_400,
        willDelaySeconds: undefined,
        ...profile,
      },
      world.random(`client ${this.#name(clientId)}`),
    )
    this.lasting.push(client)
    return client
  }

  #name(local: string): string {
    return this.tenant === undefined ? local : fullName(this.tenant, local)
  }

  #choose<T>(choices: readonly T[]): T {
    return choices[this.#random.uint32() % choices.length] as T
  }

  #wait(minMs: number, maxMs: number): Promise<void> {
    return pause(this.#world.clock, minMs + this.#random.fraction() * (maxMs - minMs))
  }
}
