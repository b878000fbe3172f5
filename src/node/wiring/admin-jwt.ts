import type { JwtVerifier } from '../../../core/jwt-claims.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'
import type { KeySetCache } from '../../auth/jwt-keys.ts'
import type { NodeConfig } from '../../config/schema.ts'

/** Returns undefined without `admin.jwt.jwks`. Rejects with AUTH_FILE_INVALID. */
export async function loadAdminJwtVerifier(
  { admin, auth }: NodeConfig,
  ports: BasePorts,
  cache: KeySetCache = {},
): Promise<JwtVerifier | undefined> {
  if (admin.jwt.jwks === undefined) return undefined
  const { loadJwtVerifier } = await import('../../auth/admin-jwt-verifier.ts')
  return await loadJwtVerifier(admin.jwt.jwks, auth.caFile, ports, cache)
}
