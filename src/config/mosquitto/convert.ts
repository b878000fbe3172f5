/** Converts a `mosquitto.conf`. A directive that restricts access and has no equivalent fails the conversion. */
import { stat } from 'node:fs/promises'
import { decodeText } from '../../../core/decode-text.ts'
import { CERTIFICATES_PREFIX } from '../../../core/sparkplug.ts'
import { readBounded } from '../read-bounded.ts'
import { setBridges } from './bridges.ts'
import type { ConfFile } from './conf-files.ts'
import { endpointsOf, onlyFile, type Endpoint } from './endpoints.ts'
import { setLimits } from './limit-keys.ts'
import { setListeners, type Values } from './listener-keys.ts'
import { parseConf, type Directive } from './parse-conf.ts'
import { Report } from './report.ts'

const ACL_BYTES_MAX = 16 * 1024 * 1024

const SPARKPLUG_RULES = [
  { name: 'sparkplug-protect', filters: ['$sparkplug/#'], reject: 'not-authorized' },
  {
    name: 'sparkplug-births',
    filters: ['spBv1.0/+/NBIRTH/+', 'spBv1.0/+/DBIRTH/+/+'],
    republish: { topic: `${CERTIFICATES_PREFIX}\${topic}`, retain: true },
  },
]

/** Mosquitto accepts the requests that Grapevine refuses because they cannot work, and its clients may rely on that. */
const MOSQUITTO_RESPONSES = {
  'auth.refuseUnreadable': false,
  'mqtt.onDeniedWill': 'drop',
  'mqtt.onUnsupportedPrefix': 'accept',
}

export interface Conversion {
  /** Configuration values by dotted key. */
  readonly values: ReadonlyMap<string, unknown>
  /** Differences from Mosquitto that the operator should review. */
  readonly notes: readonly string[]
}

/** Throws CONFIG_INVALID if directives prevent the conversion, naming their files and lines. */
export async function convertConf(file: ConfFile): Promise<Conversion> {
  const report = new Report()
  const conf = parseConf(file, report)
  // Stop at parse errors: a skipped line would cause misleading errors about other lines.
  report.throwFaults()
  const endpoints = endpointsOf(conf, { file: file.file, line: 1, name: '' }, report)
  const values: Values = new Map()

  const passwords = onlyFile(
    endpoints.flatMap(({ passwordFile }) => passwordFile ?? []),
    report,
  )
  if (passwords !== undefined) values.set('auth.passwordFile', passwords.value)
  const acl = onlyFile(
    endpoints.flatMap(({ aclFile }) => aclFile ?? []),
    report,
  )
  if (acl !== undefined) {
    values.set('auth.aclFile', acl.value)
    await checkAcl(acl, endpoints, report)
    const retainCheck = conf.global.options.get('check_retain_source')
    if (retainCheck?.value === true)
      report.fault(
        retainCheck,
        'has no equivalent: Grapevine checks a publisher’s access only when it publishes',
      )
  }
  setListeners(values, endpoints, report)
  setLimits(values, conf.global.options, endpoints, report)
  for (const [key, value] of Object.entries(MOSQUITTO_RESPONSES)) values.set(key, value)
  setBridges(values, conf, report)
  if (conf.sparkplug !== undefined) {
    values.set('rules', SPARKPLUG_RULES)
    report.note(
      conf.sparkplug,
      'became two rules, which apply to every listener; clients cannot publish below $sparkplug',
    )
  }
  report.throwFaults()
  report.note(
    undefined,
    'Grapevine also serves its admin API on loopback; set admin.token to keep other local users out',
  )
  return { values, notes: report.notes }
}

async function checkAcl(acl: Directive, endpoints: readonly Endpoint[], report: Report): Promise<void> {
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
  const rules = await readRules(String(acl.value))
  if (rules === undefined)
    report.fault(acl, `${difference}; the ACL cannot be read to check whether that is safe`)
  else if (restrictsByName(rules))
    report.fault(acl, `${difference}; that would lift restrictions in this ACL, so add a password_file`)
  else report.note(acl, difference)
}

async function readRules(path: string): Promise<string | undefined> {
  try {
    const bytes = (await stat(path)).isFile() ? await readBounded(path, ACL_BYTES_MAX) : undefined
    return bytes && decodeText(bytes)
  } catch {
    return undefined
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
