import assert from 'node:assert/strict'
import type { ConnectorAdapters, DriverContext } from '../../core/ports/connectors.ts'
import { DriverLoader } from '../../src/connectors/sender/driver-loader.ts'

describe('DriverLoader', () => {
  it('redacts only the latest versions of a rotated secret, and keeps redacting one that was read once', async () => {
    let version = 0
    const createDriver = async (_: unknown, context: DriverContext) => {
      await context.readSecret('key')
      for (; version < 100; version++) for (let read = 0; read < 20; read++) await context.readSecret('token')
      return {}
    }
    const adapters = {
      readSecret: (file: string) => Promise.resolve(file === 'key' ? '<key>' : `<token ${version}>`),
      types: new Map([['sink', { createDriver }]]),
    }
    const loader = new DriverLoader(
      adapters as unknown as ConnectorAdapters,
      { type: 'sink' } as never,
      {} as never,
    )
    await loader.load()
    assert.equal(loader.redact('<key> <token 99> <token 98> <token 0>'), '*** *** *** <token 0>')
  })

  it('redacts the token of an Authorization header that is quoted without its scheme', async () => {
    const createDriver = async (_: unknown, context: DriverContext) => {
      await context.readSecret('authorization')
      return {}
    }
    const adapters = {
      readSecret: () => Promise.resolve('Bearer 0123456789'),
      types: new Map([['sink', { createDriver }]]),
    }
    const loader = new DriverLoader(
      adapters as unknown as ConnectorAdapters,
      { type: 'sink' } as never,
      {} as never,
    )
    await loader.load()
    assert.equal(loader.redact('unknown token 0123456789'), 'unknown token ***')
  })
})
