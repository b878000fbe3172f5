import type { ClientId } from '../../../core/ids.ts'
import type { ListenerAuth, Grant, UserFault, Verdict } from '../../../core/ports/access-policy.ts'
import { HAS_CONTROL, isRefusedText } from '../control-characters.ts'
import { reason } from '../reason-codes.ts'
import type { ConnectPacket } from '../wire/connect-decoder.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import type { ClientIdentity, ConnectionState } from './connection-roles.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { ClientAuthentication } from './client-authentication.ts'

export interface AuthenticatedConnection extends ClientIdentity {
  state: ConnectionState
  authentication: ClientAuthentication | undefined
  readonly services: Pick<MqttServices, 'access' | 'options'>
}

interface CheckCallbacks {
  /** `username` is undefined for an anonymous client. */
  onAllowed(username: string | undefined, grant?: Grant): SinkAction
  /** `detail` is for the client, `inLog` for the operator. */
  onRefused(reasonCode: number, detail: string, inLog: string): SinkAction
}

/**
 * Authenticates a CONNECT that names no authentication method. If the listener has no credential source, `auth.anonymous` (its own, or else
 * the global one) decides for all clients; otherwise that setting applies only to clients without a user name. The socket is not read until
 * there is a verdict.
 */
export function checkCredentials(
  connection: AuthenticatedConnection,
  packet: Pick<ConnectPacket, 'username' | 'password'>,
  clientId: ClientId,
  end: CheckCallbacks,
): SinkAction {
  const { anonymous, credentials } = listenerAuthOf(connection)
  const username = packet.username === '' ? undefined : packet.username
  const conclude = (verdict: Verdict): SinkAction => {
    if (verdict.type === 'allowed') {
      if (isRefusedText(verdict.username ?? '', connection.services.options)) {
        const detail = `the authenticated user name ${HAS_CONTROL}`
        return end.onRefused(reason.badUserNameOrPassword, detail, detail)
      }
      const claimed = verdict.username === undefined ? loggableUsername(username) : undefined
      const { rules } = connection.services.access.policy
      const grant = claimed === undefined ? undefined : rules?.claim?.(claimed, verdict.grant)
      return end.onAllowed(verdict.username, grant ?? verdict.grant)
    }
    if (verdict.type === 'unknown' && username === undefined && anonymous) return end.onAllowed(undefined)
    if (credentials === undefined)
      return end.onRefused(reason.notAuthorized, 'authentication is required', NO_ANONYMOUS)
    const { reasonCode, detail } =
      verdict.type === 'refused'
        ? verdict
        : { reasonCode: reason.notAuthorized, detail: unknownUserDetail(username) }
    const forClient = reasonCode === reason.serverBusy ? 'try again later' : 'authentication failed'
    return end.onRefused(reasonCode, forClient, detail)
  }
  if (credentials === undefined)
    return conclude(anonymous ? { type: 'allowed', username: undefined } : { type: 'unknown' })
  connection.state = 'authenticating'
  let answer: SinkAction | undefined
  const request = {
    clientId,
    username,
    password: packet.password,
    remote: connection.remote,
    certificate: connection.stream.certificate,
    get isAbandoned() {
      return connection.state === 'closed'
    },
  }
  credentials.check(request, verdict => {
    answer = request.isAbandoned ? 'closed' : conclude(verdict)
  })
  return answer ?? 'pause'
}

/** Returns the authenticated user name or, if the listener has no authentication and the node no ACL, the claimed one. */
export function effectiveUsername(connection: AuthenticatedConnection): string | undefined {
  const { clientId = '', username, claimedUsername, grant } = connection
  const { rules, methods = [] } = connection.services.access.policy
  if (username !== undefined || methods.length > 0 || listenerAuthOf(connection).credentials) return username
  return rules?.rightsOf({ clientId, username }, grant?.rules) === undefined ? claimedUsername : undefined
}

function listenerAuthOf({ listener, services: { access, options } }: AuthenticatedConnection): ListenerAuth {
  const { credentials, entries } = access.policy
  return entries?.get(listener ?? '') ?? { anonymous: options.anonymous, credentials }
}

/** Logged when a listener without a credential source refuses anonymous access. New operators often hit this, so it names the fix. */
const NO_ANONYMOUS =
  'anonymous clients are off: set auth.anonymous to true to accept all clients, or add users with auth.passwordFile or auth.scram.file'

function unknownUserDetail(username: string | undefined): string {
  if (username === undefined) return 'no user name was given'
  return loggableUsername(username) === undefined
    ? 'the user name is a token that no source accepts; check auth.jwt.from'
    : `there is no user ${JSON.stringify(username.slice(0, 64))}`
}

/** Returns undefined for a user name that appears to contain a JWT, which must not be logged. */
export function loggableUsername(username: string | undefined): string | undefined {
  return /(?:^|[^\w-])e[wy][\w-]{14,}\.[\w-]+\./.test(username ?? '') ? undefined : username
}

/**
 * Rechecks the client's certificate against the current CAs and CRLs, and its credentials against the current users if its grant has a
 * `proof`.
 */
export function isStillAuthenticated(connection: AuthenticatedConnection): boolean {
  const { username = '', grant, authentication, services } = connection
  if (connection.stream.certificate?.fault !== undefined) return false
  if (grant?.proof === undefined) return true
  const judge =
    authentication === undefined
      ? listenerAuthOf(connection).credentials
      : services.access.policy.methods?.find(({ name }) => name === authentication.method.name)
  return judge?.isProofValid?.(username, grant.proof) === true
}

/** Checks an authenticated client against its user's record, if there is one. */
export function userFaultOf({
  clientId = '',
  username,
  grant,
  services,
}: AuthenticatedConnection): UserFault | undefined {
  return services.access.policy.rules?.users?.faultOf({ clientId, username }, grant?.rules)
}
