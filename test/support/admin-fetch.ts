import { readFile } from 'node:fs/promises'
import { CHALLENGE_HEADER, parseChallenge } from '../../src/admin/token-challenge.ts'

/** Like `fetch`. If the node asks for its generated token, and `init` has no other, repeats the request with it. */
export async function adminFetch(url: string, init: RequestInit = {}): Promise<Response> {
  const response = await fetch(url, init)
  const challenge = parseChallenge(response.headers.get(CHALLENGE_HEADER))
  const headers = new Headers(init.headers)
  if (challenge === undefined || headers.has('authorization')) return response
  await response.text()
  headers.set('authorization', `Bearer ${(await readFile(challenge.file, 'utf8')).trim()}`)
  return await fetch(url, { ...init, headers })
}
