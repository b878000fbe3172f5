/** Filters that an operator subscribes clients to, with the placeholders of roles (`${clientid}`) or of the ACL file (`%c`). */
import { isQueueFilter, parseQueueFilter } from './queues/queue-names.ts'
import { topicFilterFault } from './topic.ts'

const PLACEHOLDER = /\$\{clientid\}|\$\{username\}|%[cu]/g
const SHARE = /^\$share\/[^/]+\//
/** A value that would widen a filter, add a level, or lead into `$SYS`, `$share` or `$queue`. */
const UNSAFE = /^$|^\$|[/+#]/
/** In a queue's name, these select a consumer group or a tenant. */
const UNSAFE_IN_QUEUE = /[@:]/

/** Returns the filter for one client, or undefined if a value is missing or unsafe. */
export function fillTemplate(template: string, clientId: string, username = ''): string | undefined {
  const valueOf = (name: string): string => (name === '%c' || name === '${clientid}' ? clientId : username)
  const isUnsafe = (value: string): boolean =>
    UNSAFE.test(value) || (isQueueFilter(template) && UNSAFE_IN_QUEUE.test(value))
  if (template.match(PLACEHOLDER)?.map(valueOf).some(isUnsafe) === true) return undefined
  const filter = template.replace(PLACEHOLDER, valueOf)
  return subscriptionFault(filter) === undefined ? filter : undefined
}

/** Like `subscriptionFault`, for a filter with placeholders. */
export function templateFault(template: string, levelsMax: number): string | undefined {
  const example = template.replace(PLACEHOLDER, 'x')
  if (example.includes('${')) return 'has a placeholder other than ${clientid}, ${username}, %c and %u'
  if (/^\$[^/]*%c/.test(template.replace(PLACEHOLDER, '%c').replace(SHARE, '')))
    return 'has a placeholder in a first level that begins with $'
  return subscriptionFault(example, levelsMax)
}

/** Returns why no client could subscribe to this text, if so. The result completes "the filter …". */
export function subscriptionFault(text: string, levelsMax = Infinity): string | undefined {
  if (!text.isWellFormed()) return 'is not valid Unicode'
  const filter = text.replace(SHARE, '')
  if (
    /^\$share(\/|$)/.test(text) &&
    (filter === text || text.startsWith('$share/+/') || isQueueFilter(filter))
  )
    return 'is not a valid $share/GROUP/FILTER'
  if (isQueueFilter(text) && parseQueueFilter(text) === undefined) return 'has an invalid queue name'
  return topicFilterFault(text, Infinity) ?? topicFilterFault(filter, levelsMax)
}
