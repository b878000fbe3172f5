import type { HookVerdict } from '../../../core/ports/publish-hook.ts'
import type { LinkReceiver } from '../bridges/link-receiver.ts'
import type { ClientAuthentication } from '../connection/client-authentication.ts'
import type { ClientAuthorization } from '../connection/client-authorization.ts'
import type { ClaimingConnection } from '../connection/connect-request.ts'
import type { ConnectionOutput } from '../connection/connection-output.ts'
import type { InputControl } from '../connection/connection-roles.ts'
import type { ConnectionServices } from '../connection/connection-services.ts'
import type { InputBacklog } from '../connection/input-backlog.ts'
import type { PublishGate } from '../connection/publish-gate.ts'
import type { PublishThrottle } from '../connection/publish-throttle.ts'
import type { PublishOrigin } from '../publish-origin.ts'

/** The members of `ClientConnection` that its handlers use. The class documents them, but importing it here would form a cycle. */
export type Connection = ConnectionOutput<ConnectionServices> &
  ClaimingConnection &
  InputControl &
  Pick<PublishOrigin, 'source' | 'rights'> & {
    readonly lastReceivedAtMs: number
    readonly droppedCount: number
    readonly isAttached: boolean
    readonly isLimited: boolean
    readonly backlog: InputBacklog | undefined
    readonly throttle: PublishThrottle | undefined
    isBridge: boolean
    link: LinkReceiver | undefined
    authentication: ClientAuthentication | undefined
    authorization: ClientAuthorization | undefined
    publishGate: PublishGate | undefined
    hookVerdict: HookVerdict | undefined
    detachedInput: { discard(): void } | undefined
    openReceives: Set<number> | undefined
    topicAliases: Map<number, string> | undefined
    unresponsiveMs: number
  }
