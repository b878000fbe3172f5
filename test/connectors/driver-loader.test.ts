import assert from 'node:assert/strict'
import type { ConnectorAdapters, DriverContext } from '../../core/ports/connectors.ts'
import { DriverLoader } from '../../src/connectors/sender/driver-loader.ts'

/** Returns a loader whose driver has run `readAll` while it was created. */
async function loaded(
  secretOf: (file: string) => string,
  readAll: (context: DriverContext) => Promise<unknown>,
): Promise<DriverLoader> {
  const createDriver = async (_: unknown, context: DriverContext) => {
    await readAll(context)
    return {}
  }
  const adapters = {
    readSecret: (file: string) => Promise.resolve(secretOf(file)),
    types: new Map([['sink', { createDriver }]]),
  }
  const loader = new DriverLoader(
    adapters as unknown as ConnectorAdapters,
    { type: 'sink' } as never,
    {} as never,
  )
  await loader.load()
  return loader
}

describe('DriverLoader', () => {
  it('redacts only the latest versions of a rotated secret, and keeps redacting one that was read once', async () => {
    let version = 0
    const loader = await loaded(
      file => (file === 'key' ? '<key>' : `<token ${version}>`),
      async context => {
        await context.readSecret('key')
        for (; version < 100; version++)
          for (let read = 0; read < 20; read++) await context.readSecret('token')
      },
    )
    assert.equal(loader.redact('<key> <token 99> <token 98> <token 0>'), '*** *** *** <token 0>')
  })

  it('redacts the token of an Authorization header that is quoted without its scheme', async () => {
    const loader = await loaded(
      () => 'Bearer 0123456789',
      context => context.readSecret('authorization'),
    )
    assert.equal(loader.redact('unknown token 0123456789'), 'unknown token ***')
  })
})
