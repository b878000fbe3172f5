import { isDynsecRule } from '../../../core/directory/dynsec-rule.ts'
import type { DirectoryReader } from '../../../core/ports/directory.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { hasWildcard } from '../../../core/topic.ts'
import { AclWarnings } from '../acl-warnings.ts'
import type { ClientRule } from '../client-acl.ts'

/** Reports a role's rules that cannot work as written, when the node loads the role. `lines` counts the rules from 1. */
export function warnOfRoles(directory: DirectoryReader, logger: Logger): void {
  directory.watch(events => {
    for (const { kind, name } of events)
      if (kind === 'roles') check(name, directory.get(kind, name)?.acl ?? []).log(logger, { role: name })
    return Promise.resolve()
  })
}

function check(role: string, acl: readonly unknown[]): AclWarnings {
  const warnings = new AclWarnings({})
  for (const [index, entry] of acl.entries()) {
    if (isDynsecRule(entry)) continue
    const rule = entry as ClientRule & { readonly topics?: readonly string[] }
    for (const topic of [rule.topic, rule.topics].flat().filter(text => typeof text === 'string')) {
      warnings.checkTopic(index + 1, topic.replace(/^eq /, ''), rule.permission === 'allow')
      if (topic.startsWith('eq ') && hasWildcard(topic) && rule.action.startsWith('pub'))
        warnings.add(index + 1, 'no published topic equals a filter with wildcards; remove the eq')
      if (role === 'anonymous' && topic.includes('${username}'))
        warnings.add(
          index + 1,
          'an anonymous client has no ${username}; use ${clientid}, or the role authenticated',
        )
    }
  }
  return warnings
}
