import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type { Server } from 'node:http'
import { createRequire } from 'node:module'
import { eventually } from '../support/polling.ts'
import { programOnPath } from './browser.ts'

const CLIENT = { id: 'grapevine', secret: 'the-client-secret' }
const program = programOnPath('oauth2-proxy')
const providerPackage = process.env['OIDC_PROVIDER']

export const hasOidcPrograms = program !== undefined && providerPackage !== undefined

type Provider = new (issuer: string, options: object) => { listen(port: number, host: string): Server }

/** Starts oidc-provider with its development login, which accepts any password. `groups` lists each person's groups. */
export async function startProvider(
  issuer: string,
  proxyUrl: string,
  groups: Record<string, string[]>,
): Promise<Server> {
  const { Provider } = createRequire(import.meta.url)(providerPackage!) as { Provider: Provider }
  const server = new Provider(issuer, {
    clients: [
      { client_id: CLIENT.id, client_secret: CLIENT.secret, redirect_uris: [`${proxyUrl}/oauth2/callback`] },
    ],
    claims: { openid: ['sub'], email: ['email', 'email_verified'], groups: ['groups'] },
    // Puts the claims of all scopes into the ID token.
    conformIdTokenClaims: false,
    findAccount: (_: unknown, id: string) => ({
      accountId: id,
      claims: () => ({ sub: id, email: `${id}@example.com`, email_verified: true, groups: groups[id] }),
    }),
  }).listen(Number(new URL(issuer).port), '127.0.0.1')
  await once(server, 'listening')
  return server
}

/** Starts oauth2-proxy as docs/secure/ADMIN.md describes, but without HTTPS. Returns a function that stops it. */
export async function startProxy(issuer: string, url: string, upstream: string): Promise<() => void> {
  const flags = {
    provider: 'oidc',
    'oidc-issuer-url': issuer,
    'client-id': CLIENT.id,
    'client-secret': CLIENT.secret,
    'http-address': new URL(url).host,
    'redirect-url': `${url}/oauth2/callback`,
    upstream,
    scope: 'openid email groups',
    'email-domain': '*',
    'pass-authorization-header': true,
    'cookie-refresh': '1m',
    'cookie-samesite': 'lax',
    'cookie-secure': false,
    'cookie-secret': randomBytes(16).toString('hex'),
  }
  const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
  const proxy = spawn(program!, args, { stdio: ['ignore', 'ignore', 'inherit'] })
  await eventually(() => fetch(`${url}/ping`))
  return () => void proxy.kill()
}
