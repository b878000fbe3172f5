/**
 * Large properties are shared together with their payload. The message's *body*, its properties followed by its payload, is then stored as
 * one shared payload. All receivers of a message get the same body, and the same views into it.
 */
import { limits } from '../../../core/limits.ts'
import type { Publication } from '../../../core/publication.ts'

interface BodyParts {
  readonly properties: Uint8Array
  readonly payload: Uint8Array
}

export class MessageBodies {
  /** Keeps a body alive for as long as its properties are in use. */
  readonly #byProperties = new WeakMap<
    Uint8Array,
    { readonly payload: Uint8Array; readonly body: Uint8Array }
  >()
  readonly #parts = new WeakMap<Uint8Array, BodyParts>()

  /** Returns the body if the properties are large, and otherwise the payload. */
  join({ properties, payload }: Publication): Uint8Array {
    if (properties === undefined || properties.length < limits.sharedPayloadBytesMin) return payload
    const known = this.#byProperties.get(properties)
    if (known?.payload === payload) return known.body
    const body = Buffer.concat([properties, payload])
    this.#byProperties.set(properties, { payload, body })
    return body
  }

  /** Inverse of `join`. */
  split(body: Uint8Array, propertyBytes: number): BodyParts | Pick<BodyParts, 'payload'> {
    if (propertyBytes === 0) return { payload: body }
    const known = this.#parts.get(body)
    if (known?.properties.length === propertyBytes) return known
    const parts = { properties: body.subarray(0, propertyBytes), payload: body.subarray(propertyBytes) }
    this.#parts.set(body, parts)
    this.#byProperties.set(parts.properties, { payload: parts.payload, body })
    return parts
  }
}
