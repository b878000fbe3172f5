import type { FastifyContextConfig } from 'fastify'
import type { Caller } from './callers.ts'
import { openPaths } from './dashboard-files.ts'

/** Returns the least privileged role that may use a route, or `none` if the route needs no token. */
export function requiredRole(
  method: string,
  { url, config }: { readonly url?: string | undefined; readonly config?: FastifyContextConfig },
): Caller['role'] | 'none' {
  if (method !== 'GET' && method !== 'HEAD' && config?.isReadOnly !== true) return 'operator'
  return openPaths.has(url) ? 'none' : 'viewer'
}
