/**
 * Authentication by an HTTP service. Responses are not cached. In EMQX's format, they can restrict the client:
 * `{"result": "allow", "is_superuser", "acl", "expire_at", "client_attrs", "clientid_override"}`.
 */
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { addressOf } from '../../core/address-of.ts'
import { errorMessage } from '../../core/errors.ts'
import type { AccessClient, CredentialSource, Credentials, Verdict } from '../../core/ports/access-policy.ts'
import { grantOf, pinnedIdFault } from './client-grant.ts'
import { readCaFile } from './http-caller.ts'
import { fillRequest, type RequestTemplate } from './http-request-template.ts'
import { HttpService, type ServiceSettings } from './http-service.ts'
import { busy, denied, UNKNOWN } from './verdicts.ts'

interface HttpSettings extends ServiceSettings, Omit<RequestTemplate, 'url'> {
  readonly url?: string | undefined
  readonly authorize: { readonly url?: string | undefined }
  /** The action if the request fails or is skipped, the status is 3xx, 429 or 5xx, or a 200 response has no valid `result`. */
  readonly onFailure: 'deny' | 'ignore' | 'allow'
}

/** Returns undefined if no service is configured. Rejects with AUTH_FILE_INVALID. */
export async function loadHttpCredentials(
  { http, caFile }: { readonly http: HttpSettings; readonly caFile?: string | undefined },
  ports: ClockAndLogger,
): Promise<CredentialSource | undefined> {
  const { url, timeoutMs, format, onFailure } = http
  if (url === undefined) return undefined
  const ca = await readCaFile(caFile)
  const service = new HttpService({ purpose: 'authentication', url, timeoutMs, format, ca }, ports)
  const template = { ...http, url }
  const hasAuthorizer = http.authorize.url !== undefined
  return { check: (credentials, done, isLast = false) => void authenticate(credentials, isLast).then(done) }

  async function authenticate(credentials: Credentials, isLast: boolean): Promise<Verdict> {
    const { clientId, username, password, remote } = credentials
    const isGoAuth = format !== 'emqx'
    // mosquitto-go-auth never sends such a login, so its services need not refuse one.
    if (isGoAuth && (username === undefined || password === undefined)) return UNKNOWN
    const request = fillRequest(template, {
      clientid: clientId,
      username,
      password: password && Buffer.from(password).toString(),
      peerhost: addressOf(remote),
    })
    if (typeof request === 'string') return denied(request)
    const decision = await service.ask(request, credentials)
    if (decision.result === 'failed') return failed(username, decision.fault)
    if (decision.result === 'allow') return allowed({ clientId, username }, decision.fields)
    if (decision.result === 'deny' || (isGoAuth && isLast))
      return denied('the authentication service denied the client')
    return UNKNOWN
  }

  function allowed(client: AccessClient, fields: Readonly<Record<string, unknown>> | undefined): Verdict {
    if (fields === undefined) return { type: 'allowed', username: client.username }
    const pinnedId = fields['clientid_override']
    const idFault = pinnedIdFault(pinnedId, client.clientId)
    if (idFault !== undefined) return denied(`the authentication service's ${idFault}`)
    const { expire_at: expiresAt, is_superuser: isSuperuser, acl, client_attrs: attributes } = fields
    try {
      const grant = grantOf({ expiresAt, isSuperuser, acl, attributes, pinnedId }, client, hasAuthorizer)
      if ((grant.expiresAtMs ?? Infinity) <= ports.clock.wallNow())
        return denied('the authentication service sent an expire_at in the past')
      return { type: 'allowed', username: client.username, grant }
    } catch (error) {
      // `onFailure` does not apply: `allow` would admit the client without the restrictions that the service meant to impose.
      return busy(service.failure(`sent an invalid response: ${errorMessage(error)}`).fault)
    }
  }

  function failed(username: string | undefined, fault: string): Verdict {
    if (onFailure === 'allow') return { type: 'allowed', username }
    return onFailure === 'ignore' ? UNKNOWN : busy(fault)
  }
}
