import type { CredentialSource, Credentials, Verdict } from '../../core/ports/access-policy.ts'
import { UNKNOWN } from './verdicts.ts'

/** An authentication chain: the first source that allows or refuses the client decides. */
export class OrderedSources implements CredentialSource {
  readonly #sources: readonly CredentialSource[]

  constructor(sources: readonly CredentialSource[]) {
    this.#sources = sources
  }

  check(credentials: Credentials, done: (verdict: Verdict) => void): void {
    this.#ask(0, credentials, done)
  }

  isProofValid(username: string, proof: unknown): boolean {
    return this.#sources.some(source => source.isProofValid?.(username, proof) === true)
  }

  #ask(index: number, credentials: Credentials, done: (verdict: Verdict) => void): void {
    const source = this.#sources[index]
    if (source === undefined) return done(UNKNOWN)
    const onVerdict = (verdict: Verdict): void => {
      if (verdict.type === 'unknown') this.#ask(index + 1, credentials, done)
      else done(verdict)
    }
    source.check(credentials, onVerdict, index === this.#sources.length - 1)
  }
}
