import { randomUUID } from 'node:crypto'
import { rm, stat, writeFile } from 'node:fs/promises'
import type { AddressInfo } from 'node:net'
import { errorMessage } from '../../core/errors.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { newToken, readToken, tokenProof, type TokenChallenge } from './token-challenge.ts'

const GROUP_AND_OTHERS = 0o077

/** The operator token of a node that has none in its configuration. It is valid only on this node, and outlasts restarts. */
export class GeneratedToken {
  readonly #file: string
  readonly #token: string
  readonly #addresses: () => readonly AddressInfo[]
  readonly #nonce = randomUUID()

  /** Creates the file, or replaces one that is damaged or that other accounts could have read. `addresses` are those of the admin port. */
  static async open(
    file: string,
    addresses: () => readonly AddressInfo[],
    logger: Logger,
  ): Promise<GeneratedToken> {
    const stored = await readPrivateToken(file).catch(() => undefined)
    const token = stored ?? newToken()
    try {
      if (stored === undefined) {
        await rm(file, { force: true })
        await writeFile(file, `${token}\n`, { mode: 0o600, flag: 'wx', flush: true })
      }
    } catch (error) {
      // A full disk must not prevent the start.
      logger.warn(
        'the admin token cannot be saved, so nobody can use the admin API; make the file writable and restart, or set admin.token and reload',
        { event: 'admin.token-unsaved', file, error: errorMessage(error) },
      )
    }
    return new GeneratedToken(file, token, addresses)
  }

  private constructor(file: string, token: string, addresses: () => readonly AddressInfo[]) {
    this.#file = file
    this.#token = token
    this.#addresses = addresses
  }

  get challenge(): TokenChallenge {
    return { file: this.#file, nonce: this.#nonce, address: this.#addresses()[0]?.address ?? '' }
  }

  /** The token, and its proof for each address of the admin port. */
  get bearerTokens(): string[] {
    const proofOf = ({ address, port }: AddressInfo) => tokenProof(this.#token, this.#nonce, address, port)
    return [this.#token, ...this.#addresses().map(proofOf)]
  }
}

async function readPrivateToken(file: string): Promise<string | undefined> {
  const { mode } = await stat(file)
  return (mode & GROUP_AND_OTHERS) === 0 ? await readToken(file) : undefined
}
