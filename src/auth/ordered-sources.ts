import type { CredentialSource, Credentials, Verdict } from '../../core/ports/access-policy.ts'
import { UNKNOWN } from './verdicts.ts'

/** An authentication chain: the first source that allows or refuses the client decides. */
export function orderedSources(sources: readonly CredentialSource[]): CredentialSource {
  const ask = (index: number, credentials: Credentials, done: (verdict: Verdict) => void): void => {
    const source = sources[index]
    if (source === undefined) return done(UNKNOWN)
    const onVerdict = (verdict: Verdict): void => {
      if (verdict.type === 'unknown') ask(index + 1, credentials, done)
      else done(verdict)
    }
    source.check(credentials, onVerdict, index === sources.length - 1)
  }
  return {
    check: (credentials, done) => ask(0, credentials, done),
    isProofValid: (username, proof) =>
      sources.some(source => source.isProofValid?.(username, proof) === true),
  }
}
