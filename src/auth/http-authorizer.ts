/** Authorization of publishes and subscriptions by an HTTP service that was written for EMQX or mosquitto-go-auth. */
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { addressOf } from '../../core/address-of.ts'
import type { Logger } from '../../core/ports/logger.ts'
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
  return new HttpAuthorizer(service, { method, url, headers, body }, cacheMs, ports.logger)
}

class HttpAuthorizer implements TopicAuthorizer {
  readonly cacheMs: number
  readonly #service: HttpService
  readonly #template: RequestTemplate
  readonly #sendsUsername: boolean
  readonly #logger: Logger
  #hasReportedIgnore = false

  constructor(service: HttpService, template: RequestTemplate, cacheMs: number, logger: Logger) {
    this.cacheMs = cacheMs
    this.#logger = logger
    this.#service = service
    this.#template = template
    this.#sendsUsername = JSON.stringify(template).includes('${username}')
  }

  async authorize(client: RequestingClient, request: TopicRequest): Promise<AuthorizationAnswer> {
    if (this.#service.format === 'emqx') return await this.#askEmqx(client, request)
    const { action, topic, group } = request
    if (action === 'publish') return await this.#ask(client, request, { acc: ACC.write })
    // Mosquitto asks about the filter as the client wrote it, and then about reading each message. One request stands for all messages.
    const fullFilter = group === undefined ? topic : `$share/${group}/${topic}`
    const decision = await this.#ask(client, { ...request, topic: fullFilter }, { acc: ACC.subscribe })
    return decision === true ? await this.#ask(client, request, { acc: ACC.read }) : decision
  }

  /** EMQX sends an anonymous client's claimed user name. Here that name can cause a denial, but gains no right. */
  async #askEmqx(client: RequestingClient, request: TopicRequest): Promise<AuthorizationAnswer> {
    const decision = await this.#ask(client, request)
    const { username, claimedUsername } = client
    if (decision !== true || username !== undefined || !claimedUsername || !this.#sendsUsername)
      return decision
    return await this.#ask(client, request, undefined, claimedUsername)
  }

  async #ask(
    client: RequestingClient,
    { action, topic, qos, retain }: TopicRequest,
    extraFields?: { readonly acc: number },
    username = client.username,
  ): Promise<AuthorizationAnswer> {
    const values = {
      clientid: client.clientId,
      username,
      peerhost: addressOf(client.remote),
      action,
      access: ACCESS[action],
      topic,
      qos: String(qos),
      retain: String(retain),
    }
    const request = fillRequest(this.#template, values, extraFields)
    if (typeof request === 'string') return false
    const decision = await this.#service.ask(request, client)
    if (decision.result === 'failed') return decision
    if (decision.fields?.['result'] === 'ignore') this.#reportIgnore()
    return decision.result === 'allow'
  }

  #reportIgnore(): void {
    if (this.#hasReportedIgnore) return
    this.#hasReportedIgnore = true
    this.#logger.warn(
      "the authorization service answered ignore, which denies the operation, as with EMQX's no_match = deny; make it answer allow for operations that it does not restrict",
      { event: 'auth.ignore-denied' },
    )
  }
}
