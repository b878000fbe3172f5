// Usage: node create-token.mjs SECRET SERVICE_ACCOUNT_DIRECTORY
//
// Writes a random admin token to the secret, unless it has one. All pods may run this at once: the Kubernetes API accepts only
// the first write to a version of the secret.
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { request } from 'node:https'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'

const TIMEOUT_MS = 30_000
const CONFLICT = 409

const [name, serviceAccount] = process.argv.slice(2)
const read = file => readFileSync(join(serviceAccount, file), 'utf8')

/** Returns the secret as it is after the request. */
async function requestSecret(method, patch) {
  const pending = request({
    method,
    host: process.env.KUBERNETES_SERVICE_HOST,
    port: process.env.KUBERNETES_SERVICE_PORT,
    path: `/api/v1/namespaces/${read('namespace')}/secrets/${name}`,
    headers: { authorization: `Bearer ${read('token')}`, 'content-type': 'application/merge-patch+json' },
    ca: read('ca.crt'),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  })
  const [response] = await once(pending.end(JSON.stringify(patch)), 'response')
  const body = await json(response)
  if (response.statusCode === CONFLICT) return requestSecret('GET')
  if (response.statusCode !== 200) throw new Error(body.message)
  return body
}

try {
  let secret = await requestSecret('GET')
  while (!secret.data?.token) {
    secret = await requestSecret('PATCH', {
      metadata: {
        resourceVersion: secret.metadata.resourceVersion,
        annotations: { 'grapevine/token-created-by': 'pod' },
      },
      stringData: { token: randomBytes(24).toString('hex') },
    })
  }
} catch (error) {
  console.error(`cannot write an admin token to the secret ${name}: ${error.message}`)
  console.error('Allow the pod to reach the Kubernetes API, or set adminTokenSecret to a secret of your own.')
  process.exitCode = 1
}
