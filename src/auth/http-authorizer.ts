/** Authorization of publishes and subscriptions by an HTTP service that was written for EMQX or mosquitto-go-auth. */
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { addressOf } from '../../core/address-of.ts'
import type {
  AuthorizationAnswer,
  RequestingClient,
  TopicAuthorizer,
  TopicRequest,
} from '../../core/ports/topic-authorizer.ts'
import { readCaFile } from './http-caller.ts'
import { fillRequest, type RequestTemplate } from './http-request-template.ts'
import { HttpService, type ServiceSettings } from './http-service.ts'

/** The values of mosquitto-go-auth's field `acc`. */
const ACC = { read: 1, write: 2, subscribe: 4 }
/** The values of EMQX's placeholder `${access}`. */
const ACCESS = { subscribe: '1', publish: '2' }

interface HttpSettings extends ServiceSettings {
  readonly headers: readonly string[]
  readonly authorize: Pick<RequestTemplate, 'method' | 'body'> & {
    readonly url?: string | undefined
    readonly headers?: readonly string[] | undefined
    readonly cacheMs: number
  }
}

/** Returns undefined if no service is configured. Rejects with AUTH_FILE_INVALID. */
export async function loadHttpAuthorizer(
  { http, caFile }: { readonly http: HttpSettings; readonly caFile?: string | undefined },
  ports: ClockAndLogger,
): Promise<TopicAuthorizer | undefined> {
  const { format, timeoutMs } = http
  const { method, url, headers = http.headers, body, cacheMs } = http.authorize
  if (url === undefined) return undefined
  const ca = await readCaFile(caFile)
  const service = new HttpService({ purpose: 'authorization', url, timeoutMs, format, ca }, ports)
  const template = { method, url, headers, body }
  const sendsUsername = JSON.stringify(template).includes('${username}')
  let hasReportedIgnore = false
  return { cacheMs, checksDeliveries: format !== 'emqx', authorize: format === 'emqx' ? askEmqx : askGoAuth }

  async function askGoAuth(client: RequestingClient, request: TopicRequest): Promise<AuthorizationAnswer> {
    const { action, topic, group } = request
    if (action === 'publish') return await ask(client, request, { acc: ACC.write })
    if (action === 'receive') return await ask(client, request, { acc: ACC.read })
    // Mosquitto asks about the filter as the client wrote it. The second request refuses a subscription that could receive nothing.
    const fullFilter = group === undefined ? topic : `$share/${group}/${topic}`
    const decision = await ask(client, { ...request, topic: fullFilter }, { acc: ACC.subscribe })
    return decision === true ? await ask(client, request, { acc: ACC.read }) : decision
  }

  /** EMQX sends an anonymous client's claimed user name. Here that name can cause a denial, but gains no right. */
  async function askEmqx(client: RequestingClient, request: TopicRequest): Promise<AuthorizationAnswer> {
    const decision = await ask(client, request)
    const { username, claimedUsername } = client
    if (decision !== true || username !== undefined || !claimedUsername || !sendsUsername) return decision
    return await ask(client, request, undefined, claimedUsername)
  }

  async function ask(
    client: RequestingClient,
    { action, topic, qos, retain }: TopicRequest,
    extraFields?: { readonly acc: number },
    username = client.username,
  ): Promise<AuthorizationAnswer> {
    const sentAction = action === 'publish' ? action : 'subscribe'
    const values = {
      clientid: client.clientId,
      username,
      peerhost: addressOf(client.remote),
      action: sentAction,
      access: ACCESS[sentAction],
      topic,
      qos: String(qos),
      retain: String(retain),
    }
    const request = fillRequest(template, values, extraFields)
    if (typeof request === 'string') return false
    const decision = await service.ask(request, client)
    if (decision.result === 'failed') return decision
    if (decision.fields?.['result'] === 'ignore') reportIgnore()
    return decision.result === 'allow'
  }

  function reportIgnore(): void {
    if (hasReportedIgnore) return
    hasReportedIgnore = true
    ports.logger.warn(
      "the authorization service answered ignore, which denies the operation, as with EMQX's no_match = deny; make it answer allow for operations that it does not restrict",
      { event: 'auth.ignore-denied' },
    )
  }
}
