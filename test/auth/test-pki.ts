import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const EC_KEY = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256']

interface IssueOptions {
  /** Name of the issuing CA; absent for a root. */
  readonly by?: string
  readonly isCa?: boolean
  readonly subject?: string
  readonly extensions?: readonly string[]
  /** Arguments of `openssl req` that create the key. */
  readonly key?: readonly string[]
}

interface CrlOptions {
  readonly revoked?: readonly string[]
  /** Lines of the OpenSSL section for CRL extensions. */
  readonly extensions?: readonly string[]
  /** Further arguments of `openssl ca -gencrl`. */
  readonly flags?: readonly string[]
}

/** CA hierarchies and CRLs made by `openssl` in a temporary directory. Certificates are referred to by name. */
export class TestPki {
  readonly #directory = mkdtempSync(join(tmpdir(), 'grapevine-pki-'))

  issue(name: string, options: IssueOptions = {}): void {
    const { by, isCa = by === undefined, subject = `/CN=${name}`, extensions = [], key = EC_KEY } = options
    this.#openssl(
      'req',
      '-x509',
      ...key,
      '-nodes',
      '-days',
      '2',
      '-subj',
      subject,
      '-keyout',
      `${name}.key`,
      '-out',
      `${name}.pem`,
      ...[`basicConstraints=critical,CA:${isCa}`, ...extensions].flatMap(line => ['-addext', line]),
      ...(by === undefined ? [] : ['-CA', `${by}.pem`, '-CAkey', `${by}.key`]),
    )
  }

  crl(by: string, { revoked = [], extensions = [], flags = [] }: CrlOptions = {}): string {
    this.write('index', '')
    const settings = [
      'database=index',
      'default_md=sha256',
      'default_crl_days=2',
      'crl_extensions=extensions',
    ]
    this.write(
      'ca.cnf',
      ['[ca]', 'default_ca=own', '[own]', ...settings, '[extensions]', ...extensions].join('\n'),
    )
    const ca = ['ca', '-config', 'ca.cnf', '-cert', `${by}.pem`, '-keyfile', `${by}.key`]
    for (const name of revoked) this.#openssl(...ca, '-revoke', `${name}.pem`)
    return this.#openssl(...ca, '-gencrl', ...flags)
  }

  /** The named certificates, concatenated. */
  pem(...names: string[]): string {
    return names.map(name => readFileSync(this.path(`${name}.pem`), 'utf8')).join('')
  }

  /** TLS options of a client that sends its certificate followed by `chain`. */
  client(name: string, ...chain: string[]): { readonly cert: string; readonly key: string } {
    return { cert: this.pem(name, ...chain), key: readFileSync(this.path(`${name}.key`), 'utf8') }
  }

  path(file: string): string {
    return join(this.#directory, file)
  }

  write(file: string, contents: string): string {
    writeFileSync(this.path(file), contents)
    return this.path(file)
  }

  remove(): void {
    rmSync(this.#directory, { recursive: true })
  }

  #openssl(...parameters: string[]): string {
    return execFileSync('openssl', parameters, { cwd: this.#directory, stdio: 'pipe', encoding: 'utf8' })
  }
}
