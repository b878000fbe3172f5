/** The stored form of the ACL rules that src/auth/directory/dynsec-acl.ts evaluates. */

/** In the order in which Mosquitto's dynamic security plugin checks them within a role. */
export const DYNSEC_ACTIONS = [
  'publishClientSend',
  'publishClientReceive',
  'subscribeLiteral',
  'subscribePattern',
  'unsubscribeLiteral',
  'unsubscribePattern',
] as const

export interface DynsecRule {
  readonly permission: 'allow' | 'deny'
  readonly action: (typeof DYNSEC_ACTIONS)[number]
  /** If absent, the rule covers every topic and filter outside `$queue`, `$stream` and `$tenant`. */
  readonly topic?: string
}

export function isDynsecRule(entry: unknown): entry is DynsecRule {
  return DYNSEC_ACTIONS.some(action => action === (entry as Partial<DynsecRule> | null)?.action)
}
