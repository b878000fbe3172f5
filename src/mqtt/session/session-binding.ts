/** Decides which user may connect to a session that this node holds, and binds the session at a login (PROTOCOL 5.12). */
import type { ClientId } from '../../../core/ids.ts'
import type { AccessPolicy } from '../../../core/ports/access-policy.ts'
import {
  isBoundToAnotherUser,
  isNamelessTag,
  LISTED_MARK,
  RELEASED,
  type UserCheck,
  type UserVerdict,
} from '../../../core/user-binding.ts'
import type { ClientIdentity } from '../connection/connection-roles.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { Session } from './session.ts'

type Login = Pick<ClientIdentity, 'username' | 'grant'>

/** Returns the user tag of a login, or undefined if client ids are not bound. */
export function userTagOf({ username = '', grant }: Login, { userTag }: AccessPolicy): string | undefined {
  if (userTag === undefined) return undefined
  return username === '' ? (grant?.namelessTag ?? '') : userTag(username)
}

/** The session's own user name counts, not the record's: a member that does not bind client ids can leave the record outdated. */
export function judgeUser(session: Session, check: UserCheck, policy: AccessPolicy): UserVerdict {
  const { user, boundTo } = check
  if (policy.userTag === undefined) return isBoundToAnotherUser(check) ? 'refuse' : 'allow'
  const { username } = session.rights
  if (!username) return isNamelessTag(boundTo) && isBoundToAnotherUser(check) ? 'refuse' : 'allow'
  if (!isBoundToAnotherUser({ user, boundTo: policy.userTag(username) })) return 'allow'
  if (session.standing === 'deleted') return 'replace'
  if (boundTo === RELEASED) return 'allow'
  const status = policy.userStatus?.(username)
  if (boundTo === undefined && status !== 'listed' && mayBeSameDevice(session.clientId, username, user))
    return 'allow'
  const mayHaveBeenListed = boundTo?.endsWith(LISTED_MARK) ?? policy.hasUserLists === true
  return status === 'absent' && mayHaveBeenListed ? 'replace' : 'refuse'
}

/**
 * True if the user with the tag `user` may be a device that gets a new name at each login, and last had `formerName`. Such names are not
 * listed, and the device's constant client id cannot contain them.
 */
function mayBeSameDevice(clientId: ClientId, formerName: string, user: string): boolean {
  const hasName = user !== '' && !isNamelessTag(user)
  return hasName && !user.endsWith(LISTED_MARK) && !clientId.includes(formerName)
}

/** Call before `Session.identify`. CONNACK need not wait for the write, because claimants ask this node while it is alive. */
export function bindSession(
  { clientId, token, rights }: Session,
  login: Login,
  { access, ownership }: Pick<MqttServices, 'access' | 'ownership'>,
): void {
  const user = userTagOf(login, access.policy)
  if (user === undefined) return
  const boundTo = ownership.boundUser(clientId)
  // Binding an older session to a name that changes with each login would lock its client out.
  if (boundTo === undefined && rights.username && rights.username !== login.username) return
  if (user !== (boundTo ?? '')) void ownership.bind(clientId, token, user)
}
