import { resolve } from 'node:path'
import { decodePem } from '../../../core/decode-text.ts'
import type { QueueControl } from '../../../core/ports/queues.ts'
import { KEY_FILE_BYTES_MAX, readLimitedFile } from '../../auth/auth-file.ts'
import { readCaFile } from '../../auth/http-caller.ts'
import { readSecret } from '../../connectors/types/secret-files.ts'
import type { Listener } from '../../listeners/listener.ts'
import { certificatesOf } from '../../listeners/tls-files.ts'
import { certificateValidities, expiryWarnings, type Validity } from '../../listeners/validity.ts'
import type { AdminCertificate } from './admin-certificate.ts'
import type { CertificateWatcher } from './certificate-watcher.ts'
import type { Startup } from './startup.ts'

const CHECK_INTERVAL_MS = 60_000
const LOG_INTERVAL_MS = 86_400_000
/** A larger CA file for outgoing connections is a system trust store, in which some unused CA is always about to expire. */
const TRUSTED_CAS_MAX = 50
const CLIENT_FILES = ['caFile', 'certFile'] as const

type ClientTls = Partial<Record<(typeof CLIENT_FILES)[number], string | undefined>>

interface Sources {
  readonly listeners: readonly Listener[]
  readonly admin: AdminCertificate
  readonly watchers: readonly CertificateWatcher[]
  readonly queues: Pick<QueueControl, 'declared'>
}

/** Warns before a certificate, CA or CRL of this node expires. `EtcdMonitor` covers those for etcd. */
export class CertificateMonitor {
  readonly #startup: Startup
  readonly #sources: Sources
  readonly #loggedAtMs = new Map<string, number>()
  /** `auth.caFile`, which takes effect at a reload. */
  #authCas: readonly Validity[] = []
  /** The files of connectors and `auth.postgres`, which are read when they connect. */
  #clientFiles: readonly Validity[] = []
  #isStarted = false

  constructor(startup: Startup, sources: Sources) {
    this.#startup = startup
    this.#sources = sources
  }

  /** Call on only one worker of a node. */
  async start(): Promise<void> {
    this.#isStarted = true
    const apply = await this.reload()
    apply()
    const timer = this.#startup.ports.clock.repeat(CHECK_INTERVAL_MS, () => void this.#check())
    this.#startup.closers.add(() => timer.cancel())
  }

  /** Apply the result after those of the listeners. Never rejects. */
  async reload(): Promise<() => void> {
    if (!this.#isStarted) return () => undefined
    const authCas = await validitiesOf('auth.caFile', readCaFile(this.#startup.config.auth.caFile))
    this.#clientFiles = await this.#readClientFiles()
    return () => {
      this.#authCas = authCas
      this.#log()
    }
  }

  async #check(): Promise<void> {
    this.#clientFiles = await this.#readClientFiles()
    this.#log()
  }

  /** Returns the warnings under their names in `/api/v1/status`. */
  warnings(): { name: string; detail: string }[] {
    const faults = new Set(this.#sources.watchers.flatMap(({ fault }) => fault ?? []))
    const unusable = Array.from(faults, fault => ({
      name: 'certificate',
      detail: `the changed TLS files are not in use: ${fault}`,
    }))
    return [...this.#expiryWarnings(), ...unusable]
  }

  #expiryWarnings(): { name: string; detail: string }[] {
    const { listeners, admin } = this.#sources
    const named = (name: string, validities: readonly Validity[]) =>
      expiryWarnings(validities, this.#startup.ports.clock.wallNow()).map(detail => ({ name, detail }))
    const served = listeners.flatMap(({ tls }) => tls?.validities ?? [])
    return [
      ...named('certificate', [...served, ...this.#authCas, ...this.#clientFiles]),
      ...named('admin certificate', admin.tls?.validities ?? []),
    ]
  }

  async #readClientFiles(): Promise<Validity[]> {
    const { auth, node } = this.#startup.config
    const reads: Promise<Validity[]>[] = []
    for (const key of CLIENT_FILES) {
      const path = auth.postgres.tls?.[key]
      if (path !== undefined) {
        const pem = readLimitedFile(resolve(node.secretsDir ?? '', path), KEY_FILE_BYTES_MAX).then(decodePem)
        reads.push(validitiesOf(`auth.postgres.tls.${key}`, pem))
      }
      for (const { name, connector } of this.#sources.queues.declared()) {
        const file = (connector as { tls?: ClientTls } | undefined)?.tls?.[key]
        if (file !== undefined)
          reads.push(validitiesOf(`tls.${key} of connector ${name}`, readSecret(node.secretsDir, file)))
      }
    }
    return (await Promise.all(reads)).flat()
  }

  #log(): void {
    const { clock, logger } = this.#startup.ports
    for (const [problem, atMs] of this.#loggedAtMs)
      if (clock.now() - atMs >= LOG_INTERVAL_MS) this.#loggedAtMs.delete(problem)
    for (const { detail: problem } of this.#expiryWarnings()) {
      if (this.#loggedAtMs.has(problem)) continue
      this.#loggedAtMs.set(problem, clock.now())
      logger.warn('a certificate or CRL needs renewal', { event: 'tls.certificate-expiring', problem })
    }
  }
}

/** Ignores an unreadable or damaged file, which the component that uses it reports. */
async function validitiesOf(key: string, reading: Promise<string | undefined>): Promise<Validity[]> {
  try {
    const pem = (await reading) ?? ''
    const count = pem.match(/-----BEGIN/g)?.length ?? 0
    return count > TRUSTED_CAS_MAX ? [] : certificateValidities(key, certificatesOf(pem))
  } catch {
    return []
  }
}
