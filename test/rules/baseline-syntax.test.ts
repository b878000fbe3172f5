import assert from 'node:assert/strict'
import { LEVEL_SHIFT, ownFeatures } from '../../core/capabilities.ts'
import { connectorSchema, connectorTypes } from '../../src/connectors/types/connector-types.ts'
import { hasExtendedSyntax } from '../../src/connectors/mapping/mapped-driver.ts'
import { isBaselineExpression, isBaselineSchema } from '../../src/rules/pipeline/baseline-syntax.ts'
import { MESSAGE_VARIABLES } from '../../src/rules/pipeline/scope.ts'
import { ConnectorStage } from '../connectors/connector-stage.ts'

describe('syntax that version 0.3.0 cannot compile', function () {
  this.timeout(120_000)

  it('is recognized in expressions', () => {
    for (const source of [
      'has(json.payload)',
      'timestamp(json.t) < timestamp(0)',
      'retain ? json.a : null',
      'type(json) == bytes',
      'lpTag(tail(1))',
    ])
      assert.ok(isBaselineExpression(source, MESSAGE_VARIABLES), source)
    for (const source of [
      'has(json[0].v)',
      'int(timestamp(time))',
      'retain ? 1.5 : null',
      'size(payload)',
      'uint(1)',
      'timestamp(1, "ms")',
    ])
      assert.ok(!isBaselineExpression(source, MESSAGE_VARIABLES), source)
  })

  it('is recognized in schemas', () => {
    assert.ok(
      isBaselineSchema({
        $id: 'a',
        properties: { format: { $ref: '#/$defs/a' } },
        $defs: { a: { pattern: 'a' } },
      }),
    )
    for (const schema of [
      { format: 'uri' },
      { 'x-unit': 's' },
      { items: { $ref: '#' } },
      { $schema: 'http://json-schema.org/draft-07/schema#' },
    ])
      assert.ok(!isBaselineSchema(schema), JSON.stringify(schema))
  })

  it('is recognized in every type of connector', () => {
    for (const template of ['${size}', '${uint(size)}'])
      for (const keys of [
        { type: 'http', filters: ['#'], url: 'http://127.0.0.1/', payload: template },
        {
          type: 'postgres',
          filters: ['#'],
          url: 'postgres://me@127.0.0.1/iot',
          table: 't',
          columns: { a: template },
        },
        { type: 'kafka', filters: ['#'], brokers: ['127.0.0.1:9092'], topic: 't', key: template },
        { type: 'kafka-source', brokers: ['127.0.0.1:9092'], topics: ['t'], mqttTopic: template },
        { type: 'mqtt', urls: ['mqtt://127.0.0.1'], topics: [{ filter: 'a' }], payload: template },
      ]) {
        const definition = connectorSchema.parse({ name: 'out', ...keys })
        assert.equal(
          connectorTypes.get(keys.type)?.hasExtendedSyntax?.(definition),
          template.includes('uint'),
        )
      }
  })

  it('is refused in a mapping while a member runs that version', async () => {
    const stage = new ConnectorStage(2)
    Object.assign(stage.destination, { hasExtendedSyntax })
    stage.world.mesh.features.set(stage.world.nodes[1]!.nodeId, ownFeatures % 2 ** LEVEL_SHIFT)
    await stage.start()
    const mapped = (where: string) => ({ name: 'out', where })
    assert.equal(await stage.apply(mapped('has(json.v)')), 'updated')
    assert.partialDeepStrictEqual(await stage.apply(mapped('has(json[0].v)')), { refusal: 'unsupported' })
  })
})
