import type { Server } from 'node:tls'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { readTlsFiles, type LoadedTls } from '../../listeners/tls-files.ts'

/** The files of `admin.tls`. Workers without an admin port read them too, so that a reload fails on all workers or on none. */
export class AdminCertificate {
  readonly metrics: readonly Metric[] = [
    {
      name: 'admin_certificate_expires_seconds',
      type: 'gauge',
      help: 'Unix time at which the TLS certificate of the admin port expires; 0 if there is none.',
      read: () => (this.tls?.certificateEndsMs ?? 0) / 1000,
    },
  ]
  readonly #read: () => Promise<LoadedTls | undefined>
  /** Undefined without `admin.tls`. */
  tls: LoadedTls | undefined
  #server: Server | undefined

  /** Rejects with TLS_FILES_UNUSABLE. */
  static async load({ admin }: NodeConfig, ports: ClockAndLogger): Promise<AdminCertificate> {
    const { certFile, keyFile } = admin.tls
    const read = async (): Promise<LoadedTls | undefined> =>
      certFile === undefined
        ? undefined
        : readTlsFiles({ section: 'admin.tls', certFile, keyFile: keyFile ?? '' }, ports)
    return new AdminCertificate(read, await read())
  }

  private constructor(read: () => Promise<LoadedTls | undefined>, current: LoadedTls | undefined) {
    this.#read = read
    this.tls = current
  }

  attach(server: Server): void {
    this.#server = server
  }

  /** Reads the files, and returns a function that applies them to new connections. Rejects with TLS_FILES_UNUSABLE. */
  async reload(): Promise<() => void> {
    const loaded = await this.#read()
    return () => {
      if (loaded !== undefined) this.#server?.setSecureContext(loaded)
      this.tls = loaded
    }
  }
}
