import type { CredentialSource, Credentials, Verdict } from '../../core/ports/access-policy.ts'

/** Returns the source's verdict on a client, by default `c1` from a loopback address. */
export function verdictOn(source: CredentialSource, client: Partial<Credentials>): Promise<Verdict> {
  const credentials: Credentials = {
    clientId: 'c1',
    username: undefined,
    password: undefined,
    remote: '127.0.0.1:1234',
    isAbandoned: false,
    ...client,
  }
  return new Promise(resolve => source.check(credentials, resolve))
}
