import assert from 'node:assert/strict'
import type { Publication } from '../../../core/publication.ts'
import { recordMapper } from '../../../src/connectors/mapping/source-mapping.ts'
import { recordOf } from '../../../src/connectors/sinks/kafka-sink.ts'
import {
  bridgeIdOf,
  hasCrossed,
  markBridged,
  markCrossed,
  mayBridge,
  removeForgedMarkers,
} from '../../../src/mqtt/bridges/loop-marker.ts'
import { sources } from '../../../src/mqtt/publish-origin.ts'
import { message } from './sink-harness.ts'

const BRIDGE = bridgeIdOf('bridge')
const mapRecord = recordMapper({ mqttTopic: 'near/a', qos: 1, retain: false }, 10)

function fromSource(topic: string, headers = new Map<Buffer, Buffer>()): Publication {
  const read = mapRecord({ topic, key: undefined, value: Buffer.from('x'), headers })
  return { ...read, properties: markCrossed('kafka', read) }
}

function acrossBridge(sent: Publication): Publication {
  const arrived = { ...sent, topic: 'far/a', properties: markBridged(sent, 'far/a', BRIDGE) }
  removeForgedMarkers(sources.client, arrived)
  return arrived
}

function headersOf({ topic, properties }: Publication, kafkaTopic: string): Map<Buffer, Buffer> {
  return recordOf(message('id', { topic, properties }), kafkaTopic).headers
}

describe('a Kafka source, a bridge and a Kafka sink', () => {
  const arrived = acrossBridge(fromSource('ring'))
  const isBridgedAgain = (read: Publication): boolean => mayBridge(BRIDGE, undefined, read)

  it('write a record back once, and do not bridge it again', () => {
    assert.equal(hasCrossed('kafka', arrived), false)
    assert.equal(isBridgedAgain(fromSource('ring', headersOf(arrived, 'ring'))), false)
  })

  it('bridge a record to which a stream processor has copied the headers from another Kafka topic', () => {
    assert.equal(isBridgedAgain(fromSource('ring', headersOf(arrived, 'processed'))), true)
  })

  it('bridge a reply that has the properties of its request', () => {
    assert.equal(
      isBridgedAgain(fromSource('ring', headersOf({ ...arrived, topic: 'far/reply' }, 'ring'))),
      true,
    )
  })
})
