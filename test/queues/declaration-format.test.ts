import assert from 'node:assert/strict'
import type { QueueDeclaration } from '../../core/ports/queues.ts'
import { connectorQueue } from '../../core/queues/connector-queue.ts'
import { declarationFormat } from '../../core/queues/declaration-format.ts'

const GIB = 2 ** 30

function connectorWith(limit: { maxBytes?: number }): QueueDeclaration {
  const connector = { name: 'lake', type: 'http', filters: ['#'], partitions: 1, timeoutMs: 1000, ...limit }
  return { ...connectorQueue(connector), id: 'id' }
}

const limitsOf = ({ maxBytes, connector }: Partial<QueueDeclaration>) => [maxBytes, connector?.maxBytes]

describe('the stored size limit of a queue', () => {
  for (const limit of [{}, { maxBytes: 1024 }, { maxBytes: GIB }])
    it(`is read back as written: ${JSON.stringify(limit)}`, () => {
      const declaration = connectorWith(limit)
      const json = JSON.parse(JSON.stringify(declarationFormat.toJson(declaration))) as object
      assert.deepEqual(limitsOf(declarationFormat.fromJson(json)), limitsOf(declaration))
    })

  it('is the default of release 0.7.0 if there is none, so that its members can read it', () => {
    assert.deepEqual(limitsOf(declarationFormat.toJson(connectorWith({}))), [GIB, GIB])
  })

  it('counts as unset if release 0.7.0 stored its default', () => {
    const stored = { name: 'lake', id: 'id', maxBytes: GIB, connector: { type: 'http', maxBytes: GIB } }
    assert.deepEqual(limitsOf(declarationFormat.fromJson(stored)), [undefined, undefined])
  })
})
