import type { ConfigKey } from '../config-keys.ts'
import { nearestName } from '../nearest-name.ts'

const SERVICE_LINK = /_SERVICE_(HOST|PORT(_[A-Z0-9_]+)?)$|_PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?$/

/** Returns one fault per unknown `GRAPEVINE_` variable, so that a misspelling is noticed. Skips those that Kubernetes injects. */
export function unknownVariables(env: NodeJS.ProcessEnv, keys: readonly ConfigKey[]): string[] {
  const known = new Set(keys.map(({ variable }) => variable))
  // The command line reads these, often in the same environment as the node.
  known.add('GRAPEVINE_ADMIN_CA').add('GRAPEVINE_ADMIN_URL').add('GRAPEVINE_DEFAULT_CONFIG')
  return Object.entries(env)
    .filter(
      ([name, value]) => name.startsWith('GRAPEVINE_') && !known.has(name) && !isServiceLink(name, value),
    )
    .map(([name]) => {
      const meant = nearestName(name, known)
      return `${name} (variable): unknown; ${
        meant === undefined
          ? 'sections are separated by two underscores, as in GRAPEVINE_MQTT__KEEP_ALIVE_MAX'
          : `did you mean ${meant}?`
      }`
    })
}

/**
 * Removes the token that a shell has from `admin.env`, which its other two variables identify. That token is meant for admin commands, and
 * may have been replaced since the shell read it.
 */
export function withoutClientToken(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const hasAdminEnv =
    'GRAPEVINE_ADMIN_URL' in env && env['GRAPEVINE_ADMIN_CA']?.endsWith('/tls/ca.pem') === true
  return hasAdminEnv ? { ...env, GRAPEVINE_ADMIN__TOKEN: undefined } : env
}

/** True for the variables that Kubernetes injects for a Service named "grapevine". */
function isServiceLink(name: string, value: string | undefined): boolean {
  return SERVICE_LINK.test(name) || (name.endsWith('_PORT') && /^(tcp|udp|sctp):\/\//.test(value ?? ''))
}
