import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

export interface Issued {
  readonly cert: string
  readonly key: string
  /** Path of the certificate's PEM file. */
  readonly certFile: string
  readonly keyFile: string
}

/** A test certificate authority in its own directory under `parent`. */
export class Authority {
  readonly caFile: string
  readonly crlFile: string
  readonly #dir: string
  readonly #config: string

  constructor(parent: string, name: string) {
    this.#dir = join(parent, name)
    mkdirSync(this.#dir)
    this.caFile = join(this.#dir, 'ca.crt')
    this.crlFile = join(this.#dir, 'ca.crl')
    this.#config = join(this.#dir, 'ca.cnf')
    const lines = [
      '[ca]',
      'default_ca = own',
      '[own]',
      `database = ${this.#dir}/index`,
      `serial = ${this.#dir}/serial`,
      `new_certs_dir = ${this.#dir}`,
      `certificate = ${this.caFile}`,
      `private_key = ${this.#dir}/ca.key`,
      'default_md = sha256',
      'policy = any',
      'copy_extensions = copy',
      'unique_subject = no',
      '[any]',
      'commonName = optional',
      'organizationName = optional',
    ]
    writeFileSync(this.#config, lines.join('\n'))
    writeFileSync(join(this.#dir, 'index'), '')
    writeFileSync(join(this.#dir, 'serial'), '1000')
    const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes']
    openssl(
      'req',
      '-x509',
      ...key,
      '-days',
      '2',
      '-subj',
      `/CN=${name}`,
      '-keyout',
      `${this.#dir}/ca.key`,
      '-out',
      this.caFile,
    )
    this.publishRevocations()
  }

  /** Issues a certificate. `subject` has the form `/O=Home/CN=lamp`; `names` lists SANs: `DNS:lamp,URI:urn:lamp`. */
  issue(subject: string, options: { readonly names?: string; readonly hasExpired?: boolean } = {}): Issued {
    const serial = readFileSync(join(this.#dir, 'serial'), 'utf8').trim()
    const [certFile, keyFile, request] = ['crt', 'key', 'csr'].map(type =>
      join(this.#dir, `${serial}.${type}`),
    ) as [string, string, string]
    const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes']
    const extension = options.names === undefined ? [] : ['-addext', `subjectAltName=${options.names}`]
    openssl('req', '-new', ...key, '-subj', subject, ...extension, '-keyout', keyFile, '-out', request)
    const dates =
      options.hasExpired === true
        ? ['-startdate', '20200101000000Z', '-enddate', '20200201000000Z']
        : ['-days', '2']
    openssl('ca', '-batch', '-notext', '-config', this.#config, ...dates, '-in', request, '-out', certFile)
    return { cert: readFileSync(certFile, 'utf8'), key: readFileSync(keyFile, 'utf8'), certFile, keyFile }
  }

  /** Adds the certificate to `crlFile`. */
  revoke({ certFile }: Issued): void {
    openssl('ca', '-config', this.#config, '-revoke', certFile)
    this.publishRevocations()
  }

  publishRevocations(): void {
    openssl('ca', '-config', this.#config, '-gencrl', '-crldays', '2', '-out', this.crlFile)
  }
}

function openssl(...parameters: string[]): void {
  execFileSync('openssl', parameters, { stdio: 'pipe' })
}
