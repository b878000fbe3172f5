/** Finds the rules of a role or user that cannot work as written. */
import { isDynsecRule } from '../../../core/directory/dynsec-rule.ts'
import type { DirectoryReader } from '../../../core/ports/directory.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { AclWarnings, MOSQUITTO_PLACEHOLDER } from '../acl-warnings.ts'
import type { ClientRule } from '../client-acl.ts'
import type { AclRule } from '../matcher/acl-rule.ts'
import { RuleMatcher } from '../matcher/rule-matcher.ts'
import { isShadowed, SHADOWED } from '../matcher/shadowing.ts'
import { sharedAclOf } from './shared-acl.ts'

const LITERAL_PLACEHOLDER =
  'a placeholder is taken as literal text; write ${username} or ${clientid}, and not in an eq or Literal rule'

/**
 * Logs when the node loads a role. A stored role is never refused, because that would lock its users out. `lines` counts the rules from 1.
 */
export function warnOfRoles(directory: DirectoryReader, logger: Logger): void {
  directory.watch(events => {
    for (const { kind, name } of events)
      if (kind === 'roles') check(directory.get(kind, name)?.acl ?? [], name).log(logger, { role: name })
    return Promise.resolve()
  })
}

/** Describes the first denial that cannot work, in a valid ACL that is about to be written. */
export function denialFault(acl: readonly unknown[] = []): string | undefined {
  const { denial } = check(acl)
  return denial && `rule ${denial.line}, ${JSON.stringify(acl[denial.line - 1])}: ${denial.problem}`
}

function check(acl: readonly unknown[], role?: string): AclWarnings {
  const warnings = new AclWarnings({})
  const earlier = new RuleMatcher()
  for (const [position, entry] of acl.entries()) {
    const line = position + 1
    const { topics, ...rule } = entry as ClientRule & { readonly topics?: readonly string[] }
    const isAllowed = rule.permission === 'allow'
    const ineffective = (problem: string): void => warnings.addIneffective(line, isAllowed, problem)
    for (const topic of [rule.topic, topics].flat().filter(text => typeof text === 'string')) {
      const isExact = topic.startsWith('eq ')
      if (MOSQUITTO_PLACEHOLDER.test(topic) || (isExact && topic.includes('${')))
        ineffective(LITERAL_PLACEHOLDER)
      if (isDynsecRule(entry)) {
        // Only the dynsec rules for subscribing see the prefix `$share/GROUP/`.
        if (entry.action.startsWith('publish') && !isAllowed) warnings.checkTopic(line, topic, isAllowed)
        continue
      }
      const filter = isExact ? topic.slice(3) : topic
      warnings.checkTopic(line, filter, isAllowed)
      if (!isAllowed && rule.action !== 'publish')
        warnings.checkReadDenial(line, filter, rule.action === 'all')
      if (role === 'anonymous' && topic.includes('${username}'))
        warnings.add(
          line,
          'an anonymous client has no ${username}; use ${clientid}, or the role authenticated',
        )
      const compiled: AclRule[] = []
      sharedAclOf([{ ...rule, topic }]).ordinary?.rules.forEach(part => compiled.push({ ...part, position }))
      const main = compiled.find(({ ifUnresolved }) => ifUnresolved === undefined)
      if (main === undefined) ineffective('the rule matches no operation; remove its eq or its qos')
      else if (isShadowed(main, earlier)) ineffective(SHADOWED)
      else earlier.add(main)
    }
    if ([rule.topic, topics].flat().every(topic => typeof topic !== 'string') && !isDynsecRule(entry))
      ineffective('the list of topics is empty; fill it or remove the rule')
  }
  return warnings
}
