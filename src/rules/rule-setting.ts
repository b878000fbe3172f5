/** The cluster's rules: one record in the coordination store, cached on every node. A node never returns to an earlier revision. */
import type { FollowedKind } from '../../coordination/settings/setting-kind.ts'
import type { RuleDefinition, RuleList } from '../../core/ports/rules.ts'
import { encodeRecord, isCount, isFields, parseRecord } from '../../coordination/records/json-record.ts'

/** Replaces a corrupt record. A rule without an action cannot be compiled, so it rejects messages instead of passing them unchecked. */
const UNREADABLE: RuleList = {
  revision: 0,
  rules: [
    { name: 'unreadable-record', filters: ['#', '$queue/#'] },
    { name: 'unreadable-record.tenants', filters: ['#', '$queue/#'], tenant: '*' },
  ],
}

export const ruleSetting: FollowedKind<RuleList> = {
  name: 'rules',
  prefix: ({ root }) => `${root}settings/rules`,
  encode: encodeRecord,
  decode(bytes) {
    const { revision, rules } = parseRecord(bytes) ?? {}
    return isCount(revision) && Array.isArray(rules) && rules.every(isRule) ? { revision, rules } : UNREADABLE
  },
  supersedes: (cached, stored) => cached.revision > (stored?.revision ?? 0),
  isVersioned: true,
}

function isRule(rule: unknown): rule is RuleDefinition {
  if (!isFields(rule)) return false
  const { name, filters } = rule
  return typeof name === 'string' && Array.isArray(filters) && filters.every(one => typeof one === 'string')
}
