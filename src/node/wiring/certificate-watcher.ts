import { errorMessage } from '../../../core/errors.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { fileVersions, type TlsFiles, type TlsSource } from '../../listeners/tls-files.ts'

export const CERTIFICATE_POLL_MS = 5000

/** A listener or the admin port. */
interface Server {
  readonly tls?: { readonly source?: TlsSource } | undefined
  reload(): Promise<() => void>
}

/**
 * Reloads one server's TLS files when they change. It polls, because file system events miss a swapped symbolic link to a parent
 * directory, which is how Kubernetes updates a Secret, and changes on network file systems.
 */
export class CertificateWatcher {
  readonly #server: Server
  readonly #logger: Logger
  readonly #onReloaded: (files: TlsFiles) => void
  #polledVersions: string | undefined
  /** `source` was in use at the failure, so any successful reload ends the warning. */
  #failure: { readonly source: TlsSource; readonly error: string } | undefined
  #isPolling = false

  constructor(server: Server, logger: Logger, onReloaded: (files: TlsFiles) => void) {
    this.#server = server
    this.#logger = logger
    this.#onReloaded = onReloaded
  }

  /** Why the changed files are not in use, if they are invalid. */
  get fault(): string | undefined {
    return this.#failure?.source === this.#server.tls?.source ? this.#failure?.error : undefined
  }

  /** Never rejects. */
  async poll(): Promise<void> {
    const source = this.#server.tls?.source
    if (source === undefined || this.#isPolling) return
    this.#isPolling = true
    try {
      await this.#reloadIfChanged(source)
    } catch (cause) {
      const error = errorMessage(cause)
      if (error !== this.fault)
        this.#logger.warn('the changed TLS files are unusable; the previous ones stay in effect', {
          event: 'tls.reload-failed',
          error,
        })
      this.#failure = { source, error }
    } finally {
      this.#isPolling = false
    }
  }

  async #reloadIfChanged({ files, versions: loadedVersions }: TlsSource): Promise<void> {
    const versions = await fileVersions(files)
    // A partly written chain or bundle can be valid, so the files must be unchanged from the previous poll until they have been read.
    const isStable = versions === this.#polledVersions
    this.#polledVersions = versions
    if (versions === loadedVersions) this.#failure = undefined
    if (versions === loadedVersions || !isStable) return
    const apply = await this.#server.reload()
    if ((await fileVersions(files)) !== versions) return
    apply()
    this.#onReloaded(files)
    this.#logger.info('reloaded the changed TLS files', {
      event: 'tls.reloaded',
      section: files.section,
      path: files.certFile,
    })
  }
}
