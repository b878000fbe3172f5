import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { AccessHooks } from '../../src/auth/access-hooks.ts'
import { formatVerifier, makeVerifier } from '../../src/auth/scram/scram-verifier.ts'
import { configSchema, type NodeConfigInput } from '../../src/config/schema.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { silentLogger } from './silent-logger.ts'

/** Options for a test broker. Omitted ones keep their defaults. */
export interface TestBrokerOptions {
  /** User names and passwords for the authentication method SCRAM-SHA-256. */
  readonly scramUsers?: Readonly<Record<string, string>>
  /** If false, clients must authenticate. Default: true, unlike `auth.anonymous`. */
  readonly anonymous?: boolean
  /** Lines of `auth.passwordFile`; omit for no file. */
  readonly passwords?: readonly string[]
  /** Lines of `auth.aclFile`; omit for no file. */
  readonly acl?: readonly string[]
  /** Additional keys for the `auth` configuration section. */
  readonly auth?: NodeConfigInput['auth']
  readonly mqtt?: NodeConfigInput['mqtt']
  /** The value of `auth.refuseUnreadable`. */
  readonly refuseUnreadable?: boolean
  /** Access hooks, as an embedding program would supply them. */
  readonly access?: AccessHooks
  /** False disables retained messages. */
  readonly retained?: boolean
  /** False disables wildcard subscriptions. */
  readonly wildcards?: boolean
  readonly maximumPacketSize?: number
  readonly receiveMaximum?: number
  readonly topicAliasMaximum?: number
  /** Maximum number of subscriptions per session. */
  readonly subscriptionsMax?: number
}

/** A private broker on free loopback ports. */
export interface TestBroker {
  readonly port: number
  /** Port of the WebSocket listener, whose path is `/mqtt`. */
  readonly webSocketPort: number
  readonly adminUrl: string
  /** URLs of the listeners other than `mqtt.listeners`, by protocol. */
  readonly urls: Readonly<Record<string, string>>
  /** URLs of `mqtt.listeners`, by name. */
  readonly listeners: Readonly<Record<string, string>>
  /** Rewrites the given files and triggers a reload. Returns the number of clients disconnected as a result. */
  reload(files: Pick<TestBrokerOptions, 'passwords' | 'acl'>): Promise<number>
  stop(): Promise<void>
}

/** Starts one node with real components: LevelDB on disk, and TCP and WebSocket listeners. */
export async function startBroker(options: TestBrokerOptions = {}): Promise<TestBroker> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-test-'))
  const scramFile = join(directory, 'scram')
  if (options.scramUsers !== undefined) {
    const lines = Object.entries(options.scramUsers).map(
      ([user, password]) =>
        `${user}:${formatVerifier(makeVerifier(password, 4096, Buffer.from('a salt of our own')))}`,
    )
    await writeFile(scramFile, lines.join('\n'))
  }
  const [passwordFile, aclFile] = [join(directory, 'passwords'), join(directory, 'acl')]
  const writeFiles = async ({ passwords, acl }: typeof options): Promise<void> => {
    if (passwords !== undefined) await writeFile(passwordFile, passwords.join('\n'))
    if (acl !== undefined) await writeFile(aclFile, acl.join('\n'))
  }
  await writeFiles(options)
  const node = await createNode(
    configSchema.parse({
      node: { id: 'conformance', dataDir: join(directory, 'data') },
      mqtt: {
        host: '127.0.0.1',
        port: 0,
        ws: { host: '127.0.0.1', port: 0 },
        retainAvailable: options.retained ?? true,
        wildcardAvailable: options.wildcards ?? true,
        packetBytesMax: options.maximumPacketSize,
        receiveMax: options.receiveMaximum,
        topicAliasMax: options.topicAliasMaximum,
        ...options.mqtt,
      },
      sessions: { subscriptionsMax: options.subscriptionsMax },
      mesh: { host: '127.0.0.1', port: 0 },
      admin: { port: 0 },
      auth: {
        anonymous: options.anonymous ?? true,
        scram: options.scramUsers === undefined ? {} : { file: scramFile },
        passwordFile: options.passwords && passwordFile,
        aclFile: options.acl && aclFile,
        refuseUnreadable: options.refuseUnreadable,
        ...options.auth,
      },
    }),
    { logger: silentLogger, ...(options.access && { access: options.access }) },
  )
  await node.whenReady()
  const portOf = (protocol: string): number => {
    const url = node.listeners.find(candidate => candidate.startsWith(`${protocol}://`))
    return Number(new URL(url ?? '').port)
  }
  const further = options.mqtt?.listeners ?? []
  const [own, others] = [
    node.listeners.slice(0, -further.length || undefined),
    node.listeners.slice(-further.length),
  ]
  return {
    port: portOf('mqtt'),
    adminUrl: node.adminUrl,
    webSocketPort: portOf('ws'),
    urls: Object.fromEntries(own.map(url => [url.slice(0, url.indexOf(':')), url])),
    listeners: Object.fromEntries(further.map(({ name }, index) => [name, others[index] ?? ''])),
    async reload(files) {
      await writeFiles(files)
      return node.reload()
    },
    async stop() {
      await node.stop()
      await rm(directory, { recursive: true, force: true })
    },
  }
}
