import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'

type IsGenuine = (headers: object, body: string, secret: string) => boolean

/** Returns the manual's event schemas, and the signature check from docs/use/WEBHOOKS.md. */
export async function documentedWebhooks(): Promise<{
  readonly schemas: ReadonlyMap<string, z.ZodType>
  readonly isGenuine: IsGenuine
}> {
  const text = await readFile(join(import.meta.dirname, '../../docs/use/WEBHOOKS.md'), 'utf8')
  const json = await readFile(join(import.meta.dirname, '../../docs/reference/webhook-events.json'), 'utf8')
  const schemas = Object.entries(JSON.parse(json) as Record<string, z.core.JSONSchema.JSONSchema>).map(
    ([event, schema]) => [event, z.fromJSONSchema(schema)] as const,
  )
  const code = /```js\n(.*?)```/s.exec(text)?.[1] ?? ''
  const source = `data:text/javascript,${encodeURIComponent(`${code}\nexport { isGenuine }`)}`
  const { isGenuine } = (await import(source)) as { isGenuine: IsGenuine }
  return { schemas: new Map(schemas), isGenuine }
}
