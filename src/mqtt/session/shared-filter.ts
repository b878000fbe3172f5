import { isSharedFilter, topicFilterFault } from '../../../core/topic.ts'
import type { ProtocolVersion } from '../wire/packet-types.ts'

/** A parsed filter: `$share/<group>/<filter>`, or an ordinary one without a group (MQTT 5 section 4.8.2). */
export interface ParsedFilter {
  readonly filter: string
  readonly group: string | undefined
}

/** Returns undefined for a malformed shared subscription [MQTT-4.8.2-1] [MQTT-4.8.2-2]. */
export function parseFilter(text: string): ParsedFilter | undefined {
  if (!isSharedFilter(text)) return text === '$share' ? undefined : { filter: text, group: undefined }
  const groupEnd = text.indexOf('/', '$share/'.length)
  if (groupEnd === -1) return undefined
  const group = text.slice('$share/'.length, groupEnd)
  const filter = text.slice(groupEnd + 1)
  if (group === '' || filter === '' || group.includes('+') || group.includes('#')) return undefined
  return { filter, group }
}

/**
 * True if subscribing to this filter is a protocol violation: it is invalid (for example empty, or with a misplaced wildcard) or, in MQTT
 * 5, is a malformed shared subscription. A filter that the broker merely refuses is not malformed.
 */
export function isMalformedFilter(text: string, version: ProtocolVersion): boolean {
  const parsed = parseFilter(text)
  return (
    (parsed === undefined && version === 5) ||
    topicFilterFault(parsed?.filter ?? text, Infinity) !== undefined
  )
}
