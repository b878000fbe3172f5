import { RunFailure } from '../scope.ts'
import type { StartedNode } from './grapevine.ts'

export async function adminWrite(
  { adminUrl }: StartedNode,
  method: string,
  path: string,
  body: object,
): Promise<void> {
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(`${adminUrl}/api/v1/${path}`, { method, headers, body: JSON.stringify(body) })
  const text = await response.text()
  if (!response.ok) throw new RunFailure(text)
}
