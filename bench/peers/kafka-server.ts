import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Admin, CreateTopicsOptions } from '@platformatic/kafka'
import { freePorts } from './free-ports.ts'
import { ServerProcess } from './server-process.ts'

interface KafkaSecurity {
  /** The CA certificate in PEM. Clients of the mTLS port must present a certificate signed by it. */
  readonly ca: string
  readonly cert: string
  readonly key: string
  /** The password of the user `sink`, for SASL PLAIN and SCRAM. */
  readonly password: string
}

export interface KafkaOptions {
  readonly security?: KafkaSecurity
  /** The loopback port that the listener `proxied` advertises. */
  readonly proxyPort?: number
  /** The controller of the cluster to join as broker 2. Without it, the server is broker 1 and its own controller. */
  readonly joins?: string
}

/** A private Kafka server on free loopback ports. */
export class KafkaServer {
  /** Each listener's HOST:PORT. `sasl` also uses TLS. `sasl` and `mtls` listen only with `security`, and `proxied` with `proxyPort`. */
  readonly addresses: Readonly<Record<'plain' | 'sasl' | 'mtls' | 'proxied' | 'controller', string>>
  readonly process: ServerProcess
  readonly #libs: string
  readonly #directory: string

  private constructor(
    addresses: KafkaServer['addresses'],
    libs: string,
    directory: string,
    process: ServerProcess,
  ) {
    this.addresses = addresses
    this.#libs = libs
    this.#directory = directory
    this.process = process
  }

  /** Formats a temporary data directory and starts Kafka. `libs` is the directory with Kafka's JAR files. */
  static async start(libs: string, { security, proxyPort, joins }: KafkaOptions = {}): Promise<KafkaServer> {
    const [plain = '', controller = '', sasl = '', mtls = '', proxied = ''] = (await freePorts(5)).map(
      port => `127.0.0.1:${port}`,
    )
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-kafka-'))
    const secure = security === undefined ? '' : `,SASL_SSL://${sasl},SSL://${mtls}`
    const listeners = (proxiedAddress: string): string =>
      `PLAINTEXT://${plain}${secure}${proxyPort === undefined ? '' : `,PROXIED://${proxiedAddress}`}`
    const settings = {
      'process.roles': joins === undefined ? 'broker,controller' : 'broker',
      'node.id': joins === undefined ? 1 : 2,
      'controller.quorum.voters': `1@${joins ?? controller}`,
      'controller.listener.names': 'CONTROLLER',
      listeners: listeners(proxied) + (joins === undefined ? `,CONTROLLER://${controller}` : ''),
      'advertised.listeners': listeners(`127.0.0.1:${proxyPort}`),
      'listener.security.protocol.map':
        'PLAINTEXT:PLAINTEXT,PROXIED:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL',
      'log.dirs': join(directory, 'data'),
      'offsets.topic.replication.factor': 1,
      'offsets.topic.num.partitions': 1,
      'transaction.state.log.replication.factor': 1,
      'transaction.state.log.min.isr': 1,
      'transaction.state.log.num.partitions': 1,
      'group.initial.rebalance.delay.ms': 0,
      ...(security && securitySettings(security)),
    }
    const file = join(directory, 'server.properties')
    const lines = Object.entries(settings).map(
      ([key, value]) => `${key}=${String(value).replaceAll('\n', '\\n')}\n`,
    )
    await writeFile(file, lines.join(''))
    const java = ['-Xmx1g', '-cp', join(libs, '*')]
    const users = ['SCRAM-SHA-256', 'SCRAM-SHA-512'].flatMap(mechanism =>
      security === undefined ? [] : ['--add-scram', `${mechanism}=[name=sink,password=${security.password}]`],
    )
    const format = ['kafka.tools.StorageTool', 'format', '-t', 'Z3JhcGV2aW5lLXRlc3RzIQ', '-c', file, ...users]
    await promisify(execFile)('java', [...java, ...format], { cwd: directory })
    const server = new ServerProcess(['java', ...java, 'kafka.Kafka', file], {
      cwd: directory,
      // Poll for readiness: Kafka logs nothing, because its Maven dependencies include no SLF4J binding.
      isReady: () =>
        withAdmin(plain, async admin => (await admin.metadata({ forceUpdate: true })).brokers.size > 0),
      killSignal: 'SIGKILL',
    })
    await server.start()
    return new KafkaServer({ plain, sasl, mtls, proxied, controller }, libs, directory, server)
  }

  get dataDirectory(): string {
    return join(this.#directory, 'data')
  }

  addBroker(): Promise<KafkaServer> {
    return KafkaServer.start(this.#libs, { joins: this.addresses.controller })
  }

  async setQuota(clientId: string, bytesPerSecond: number): Promise<void> {
    const entities = [{ entityType: 'client-id', entityName: clientId } as const]
    const ops = [{ key: 'producer_byte_rate', value: bytesPerSecond, remove: false } as const]
    await withAdmin(this.addresses.plain, admin => admin.alterClientQuotas({ entries: [{ entities, ops }] }))
  }

  /** With `assignments`, `partitions` must be -1. */
  async createTopic(
    topic: string,
    partitions = 1,
    options: Pick<CreateTopicsOptions, 'assignments' | 'configs'> = {},
  ): Promise<void> {
    await withAdmin(this.addresses.plain, async admin => {
      await admin.createTopics({
        topics: [topic],
        partitions,
        replicas: options.assignments === undefined ? 1 : -1,
        ...options,
      })
      // The broker learns of the topic shortly after the controller has created it, so poll until it has.
      for (let attempt = 0; ; attempt++) {
        try {
          await admin.metadata({ topics: [topic], forceUpdate: true })
          return
        } catch (error) {
          if (attempt === 100) throw error
          await new Promise(resolve => setTimeout(resolve, 100))
        }
      }
    })
  }

  async countRecords(topic: string): Promise<number> {
    const { Consumer } = await import('@platformatic/kafka')
    const consumer = new Consumer({
      clientId: 'count',
      groupId: 'count',
      bootstrapBrokers: [this.addresses.plain],
      retries: 30,
    })
    try {
      const ends = (await consumer.listOffsets({ topics: [topic] })).get(topic) ?? []
      return Number(ends.reduce((sum, end) => sum + end, 0n))
    } finally {
      await consumer.close()
    }
  }

  async close(): Promise<void> {
    await this.process.kill()
    await rm(this.#directory, { recursive: true, force: true })
  }
}

async function withAdmin<T>(address: string, use: (admin: Admin) => Promise<T>): Promise<T> {
  const { Admin } = await import('@platformatic/kafka')
  const admin = new Admin({ clientId: 'admin', bootstrapBrokers: [address], retries: 0, timeout: 30_000 })
  try {
    return await use(admin)
  } finally {
    await admin.close()
  }
}

function securitySettings({ ca, cert, key, password }: KafkaSecurity): Record<string, string> {
  const login = (module: string, options = ''): string =>
    `org.apache.kafka.common.security.${module} required ${options};`
  return {
    'ssl.keystore.type': 'PEM',
    'ssl.keystore.key': key,
    'ssl.keystore.certificate.chain': cert,
    'ssl.truststore.type': 'PEM',
    'ssl.truststore.certificates': ca,
    'ssl.client.auth': 'required',
    'sasl.enabled.mechanisms': 'PLAIN,SCRAM-SHA-256,SCRAM-SHA-512',
    'listener.name.sasl_ssl.plain.sasl.jaas.config': login(
      'plain.PlainLoginModule',
      `user_sink="${password}"`,
    ),
    'listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config': login('scram.ScramLoginModule'),
    'listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config': login('scram.ScramLoginModule'),
  }
}
