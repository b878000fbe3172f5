import { join } from 'node:path'
import { readToken } from '../../src/admin/token-challenge.ts'
import { RunFailure } from '../scope.ts'
import type { StartedNode } from './grapevine.ts'

export async function adminWrite(
  { adminUrl, dataDir }: StartedNode,
  method: string,
  path: string,
  body: object,
): Promise<void> {
  // A node without access control has no token file, and accepts any token.
  const token = await readToken(join(dataDir, 'admin.token')).catch(() => undefined)
  const headers = { 'content-type': 'application/json', authorization: `Bearer ${token ?? 'none'}` }
  const response = await fetch(`${adminUrl}/api/v1/${path}`, { method, headers, body: JSON.stringify(body) })
  const text = await response.text()
  if (!response.ok) throw new RunFailure(text)
}
