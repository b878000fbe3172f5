/** Reports where the ACL file would grant more than in Mosquitto, or would not load. */
import type { Endpoint } from './endpoints.ts'
import type { Directive } from './parse-conf.ts'
import { readText } from './read-text.ts'
import type { Report } from './report.ts'

/** Returns why a node would refuse the file. It is passed in, because src/config does not import src/auth. */
export type AclFileFault = (
  path: string,
  context: { hasAnonymous: boolean; isOnlyAcl: boolean },
) => Promise<string | undefined>

export async function checkAcl(
  acl: Directive,
  endpoints: readonly Endpoint[],
  isVersion21: boolean,
  aclFileFault: AclFileFault,
  report: Report,
): Promise<void> {
  const rules = await readText(String(acl.value))
  if (rules !== undefined) {
    const hasAnonymous = endpoints.some(({ anonymous }) => anonymous)
    const fault = await aclFileFault(String(acl.value), { hasAnonymous, isOnlyAcl: true })
    if (fault !== undefined) report.fault(acl, fault)
    checkPatterns(acl, rules, isVersion21, report)
  }
  const portsOf = (some: readonly Endpoint[]): string => some.map(({ port }) => port).join(', ')
  const unrestricted = endpoints.filter(({ aclFile }) => aclFile === undefined)
  if (unrestricted.length > 0)
    report.note(acl, `the ACL applies to every listener; Mosquitto has none on port ${portsOf(unrestricted)}`)

  const unverified = endpoints.filter(
    ({ aclFile, source, anonymous }) => aclFile && source === 'none' && anonymous,
  )
  if (unverified.length === 0) return
  const difference =
    `port ${portsOf(unverified)} has no password file, so Grapevine treats every client there as anonymous, ` +
    'whereas Mosquitto applies user and %u rules to the unverified name'
  if (rules === undefined)
    report.fault(acl, `${difference}; the ACL cannot be read to check whether that is safe`)
  else if (restrictsByName(rules))
    report.fault(acl, `${difference}; that would lift restrictions in this ACL, so add a password_file`)
  else report.note(acl, difference)
}

/** Mosquitto 2.0 replaces a placeholder anywhere, with any value. Version 2.1 replaces only a whole level, with one level. */
function checkPatterns(acl: Directive, rules: string, isVersion21: boolean, report: Report): void {
  for (const [index, line] of rules.split('\n').entries()) {
    const [, permission, filter = ''] =
      /^\s*pattern\s+(?:(read|write|readwrite|deny)\s+)?(.*)$/.exec(line.trim()) ?? []
    if (permission === 'deny' || !/%[cu]/.test(filter)) continue
    if (!isVersion21)
      report.note(acl, 'unlike in Mosquitto 2.0, %c and %u grant nothing to a name that contains /')
    if (!/[^/]%[cu]|%[cu][^/]/.test(filter)) continue
    const difference = `line ${index + 1} of the ACL has %c or %u within a topic level, which Mosquitto 2.1 takes as literal text`
    if (isVersion21)
      return report.fault(
        acl,
        `${difference}; here it would grant access, so remove the line or make the placeholder a whole level`,
      )
    report.note(acl, `${difference}; here it grants access, as in 2.0`)
  }
}

/** True if the ACL has rules for particular users that may allow them less than it allows anonymous clients. */
function restrictsByName(rules: string): boolean {
  let isInUserSection = false
  let hasAnonymousGrant = false
  for (const [line] of rules.matchAll(/[^\n]+/g)) {
    const [keyword, permission] = line.trim().split(/\s+/, 2)
    const isDenial = permission === 'deny'
    if (keyword === 'user') isInUserSection = true
    else if (keyword === 'pattern' && isDenial && line.includes('%u')) return true
    else if (keyword === 'topic' && isDenial && isInUserSection) return true
    else if (keyword === 'topic' && !isDenial && !isInUserSection) hasAnonymousGrant = true
  }
  return hasAnonymousGrant && isInUserSection
}
