import assert from 'node:assert/strict'
import { redactedText } from '../../core/logging/inline-values.ts'
import { redactedView, withStoredValues } from '../../src/admin/routes/connector-redaction.ts'
import { connectorSchema } from '../../src/connectors/types/connector-types.ts'
import type { ConnectorView } from '../../src/schemas/admin/connectors.ts'

const sink = (query: string, keys: object = {}) =>
  connectorSchema.parse({
    name: 'out',
    type: 'http',
    filters: ['a'],
    url: `https://127.0.0.1/in?${query}`,
    ...keys,
  })

describe('the hidden values of an HTTP sink', () => {
  const stored = sink('sig=a%2Fb+cdef&k=1&k=2&dG9rZW4=', { headers: { 'X-Key': 'Bearer s3cr3t$&' } })
  const headers = { 'X-Key': '[redacted]' }

  it('are restored byte for byte, also for repeated and unnamed parameters', () => {
    const draft = sink('sig=[redacted]&k=[redacted]&k=[redacted]&[redacted]', { headers })
    assert.deepEqual(withStoredValues(draft, stored), stored)
  })

  it('can be replaced and removed', () => {
    assert.deepEqual(withStoredValues(sink('k=3&k=[redacted]'), stored), sink('k=3&k=2'))
  })

  it('cannot be moved, extended or invented', () => {
    for (const draft of [
      sink('db=[redacted]'),
      sink('sig=x[redacted]'),
      sink('', { headers: { Other: '[redacted]' } }),
    ])
      assert.throws(() => withStoredValues(draft, stored), /stands for no stored value/)
    assert.throws(() => withStoredValues(sink('', { headers }), undefined), /stands for no stored value/)
  })

  it('are not kept for another destination', () => {
    const urls = ['http://127.0.0.1/in', 'https://127.0.0.2/in', 'https://127.0.0.1/other']
    for (const keys of [
      ...urls.map(url => ({ url })),
      { tls: { caFile: 'ca' } },
      { headers: { ...headers, Host: 'b' } },
    ])
      assert.throws(() => withStoredValues(sink('', { headers, ...keys }), stored), /destination has changed/)
  })

  it('include a token in the path, which is kept only for the same destination', () => {
    const hook = (path: string, host = '127.0.0.1') => sink('', { url: `https://${host}/${path}` })
    const secret = hook('api/v1/T024/abcdefghijklmnopqrstuvwx/telemetry?k=a/B')
    const shown = 'api/v1/[redacted]/[redacted]/telemetry?k=[redacted]'
    const view = { definition: secret, partitions: [] } as unknown as ConnectorView
    assert.deepEqual(redactedView(view).definition, hook(shown))
    assert.deepEqual(withStoredValues(hook(shown), secret), secret)
    for (const draft of [hook(shown, '127.0.0.2'), hook('api/v1/T025/[redacted]/telemetry')])
      assert.throws(() => withStoredValues(draft, secret), /destination has changed/)
  })

  it('are removed from an error that quotes them', () => {
    assert.equal(redactedText('HTTP 412: a/b cdef, s3cr3t$&', stored), 'HTTP 412: [redacted], [redacted]')
  })
})
