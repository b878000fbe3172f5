/** The cluster's rules: one record in the coordination store, cached on every node. A node never returns to an earlier revision. */
import { isFileHistory } from '../../core/file-history.ts'
import { isCount, isString, listOf, objectOf, requiredFields, validFields } from '../../core/json-value.ts'
import type { FollowedKind } from '../../coordination/settings/setting-kind.ts'
import type { RuleList } from '../../core/ports/rules.ts'
import { encodeRecord, parseRecord } from '../../coordination/records/json-record.ts'

/** Replaces a corrupt record. A rule without an action cannot be compiled, so it rejects messages instead of passing them unchecked. */
const UNREADABLE: RuleList = {
  revision: 0,
  rules: [
    { name: 'unreadable-record', filters: ['#', '$queue/#'] },
    { name: 'unreadable-record.tenants', filters: ['#', '$queue/#'], tenant: '*' },
  ],
}

const listShape = {
  revision: isCount,
  rules: listOf(objectOf({ name: isString, filters: listOf(isString) })),
}

export const ruleSetting: FollowedKind<RuleList> = {
  name: 'rules',
  prefix: ({ root }) => `${root}settings/rules`,
  encode: encodeRecord,
  decode(bytes) {
    const record = parseRecord(bytes)
    const list = requiredFields(record, listShape)
    return list === undefined
      ? UNREADABLE
      : { ...list, ...validFields(record, { fileHistory: isFileHistory }) }
  },
  supersedes: (cached, stored) => cached.revision > (stored?.revision ?? 0),
  isVersioned: true,
}
