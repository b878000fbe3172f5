import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { errorMessage } from '../../core/errors.ts'
import { io } from '../io.ts'

const TIMEOUT_MS = 30_000
const CONFLICT = 409

type Values = Readonly<Record<string, string>>

interface SecretObject {
  readonly metadata: { readonly resourceVersion: string }
  /** In base64. */
  readonly data?: Values
}

/** An existing Secret in this pod's namespace, accessed through the Kubernetes API. */
export class Secret {
  readonly #name: string
  readonly #serviceAccountDir: string

  constructor(name: string, serviceAccountDir: string) {
    this.#name = name
    this.#serviceAccountDir = serviceAccountDir
  }

  /**
   * Adds the result of `create`, unless the secret has `key`, and returns all of its values. Several pods may call this at once and get the
   * same values, because the API accepts only the first write to a version of the secret.
   */
  async ensure(key: string, create: (present: Values) => Values | Promise<Values>): Promise<Values> {
    let secret = await this.#request('GET')
    while (!secret.data?.[key]) {
      const metadata = { resourceVersion: secret.metadata.resourceVersion }
      secret = await this.#request('PATCH', { metadata, stringData: await create(valuesOf(secret)) })
    }
    return valuesOf(secret)
  }

  /** Returns the secret as it is after the request, also if another pod has written it first. */
  async #request(method: 'GET' | 'PATCH', patch?: object): Promise<SecretObject> {
    const read = (file: string): Promise<string> => readFile(join(this.#serviceAccountDir, file), 'utf8')
    try {
      const pending = request({
        method,
        host: io().env['KUBERNETES_SERVICE_HOST'],
        port: io().env['KUBERNETES_SERVICE_PORT'],
        path: `/api/v1/namespaces/${await read('namespace')}/secrets/${this.#name}`,
        headers: {
          authorization: `Bearer ${await read('token')}`,
          'content-type': 'application/merge-patch+json',
        },
        ca: await read('ca.crt'),
        signal: AbortSignal.timeout(TIMEOUT_MS),
      })
      const [response] = (await once(pending.end(JSON.stringify(patch)), 'response')) as [IncomingMessage]
      const body = await json(response)
      if (response.statusCode === 200) return body as SecretObject
      if (response.statusCode !== CONFLICT) throw new Error((body as { message: string }).message)
    } catch (cause) {
      throw new Error(
        `cannot use the secret ${this.#name}: ${errorMessage(cause)}\n` +
          'Allow the pod to reach the Kubernetes API, or set adminTokenSecret and use your own etcd and certificates.',
        { cause },
      )
    }
    return this.#request('GET')
  }
}

function valuesOf({ data = {} }: SecretObject): Values {
  return Object.fromEntries(
    Object.entries(data).map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]),
  )
}
