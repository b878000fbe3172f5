/** Converts a `mosquitto.conf`. A directive that restricts access and has no equivalent fails the conversion. */
import { CERTIFICATES_PREFIX } from '../../../core/sparkplug.ts'
import { setBridges } from './bridges.ts'
import { checkAcl, type AclFileFault } from './check-acl.ts'
import { checkChain } from './check-chain.ts'
import type { ConfFile } from './conf-files.ts'
import { endpointsOf, onlyFile } from './endpoints.ts'
import { setLimits } from './limit-keys.ts'
import { setListeners, type Values } from './listener-keys.ts'
import { parseConf } from './parse-conf.ts'
import { Report } from './report.ts'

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
export async function convertConf(file: ConfFile, aclFileFault: AclFileFault): Promise<Conversion> {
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
    await checkAcl(acl, endpoints, conf.isVersion21, aclFileFault, report)
    const retainCheck = conf.global.options.get('check_retain_source')
    if (retainCheck?.value === true)
      report.fault(
        retainCheck,
        'has no equivalent: Grapevine checks a publisher’s access only when it publishes',
      )
  }
  for (const endpoint of endpoints) await checkChain(endpoint, report)
  setListeners(values, endpoints, report)
  setLimits(values, conf, endpoints, report)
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
    'Grapevine also serves its admin API on loopback; it requires a token unless every MQTT client has full access',
  )
  return { values, notes: report.notes }
}
