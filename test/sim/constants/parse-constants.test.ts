import assert from 'node:assert/strict'
import { shippedConstants, type Constants } from '../../../sim/constants/constants.ts'
import { parseConstants } from '../../../sim/constants/parse-constants.ts'
import { GrapevineError } from '../../../core/errors.ts'

interface Changed {
  measuredOn: unknown
  machine: unknown
  values: Record<string, unknown>
}

/** Returns the shipped document as JSON after applying `change`. */
function changed(change: (document: Changed) => void): string {
  const document = structuredClone<Constants>(shippedConstants) as unknown as Changed
  change(document)
  return JSON.stringify(document)
}

function refusal(text: string): string {
  try {
    parseConstants(text, 'mine.json')
  } catch (error) {
    assert.ok(error instanceof GrapevineError && error.code === 'CONFIG_INVALID', String(error))
    return error.message
  }
  return assert.fail('the constants were accepted')
}

describe('parseConstants', () => {
  it('accepts the shipped document', () => {
    assert.deepEqual(parseConstants(JSON.stringify(shippedConstants), 'shipped'), shippedConstants)
  })

  it('rejects input that is not a JSON object, naming the file', () => {
    assert.match(refusal('{'), /constants in mine\.json cannot be used: it is not JSON/)
    assert.match(refusal('[]'), /expected an object, got \[\]/)
  })

  it('rejects a cost that is not a positive number, naming the field', () => {
    const message = refusal(
      changed(({ values }) => {
        values['etcd.writeMsP50'] = { value: 0, origin: 'measured', how: 'a stopped clock' }
        values['etcd.writeMsP99'] = { value: '5 ms', origin: 'measured', how: 'by hand' }
      }),
    )
    assert.match(message, /values\.etcd\.writeMsP50\.value: expected a number above 0, got 0;/)
    assert.match(message, /values\.etcd\.writeMsP99\.value: expected a number above 0, got "5 ms"/)
  })

  it('rejects a constant that is not labelled measured or assumed, or has no explanation', () => {
    const message = refusal(
      changed(({ values }) => (values['etcd.writeMsP50'] = { value: 1, origin: 'guessed' })),
    )
    assert.match(message, /etcd\.writeMsP50\.origin: expected measured or assumed, got "guessed"/)
    assert.match(message, /etcd\.writeMsP50\.how: expected text, got nothing/)
  })

  it('rejects a document with a missing or unknown constant', () => {
    const message = refusal(
      changed(({ values }) => {
        delete values['stream.hopMsP50']
        values['stream.hopsPerFortnight'] = { value: 1, origin: 'assumed', how: 'a joke' }
      }),
    )
    assert.match(message, /values\.stream\.hopMsP50: is missing/)
    assert.match(message, /values\.stream\.hopsPerFortnight: unknown constant/)
  })

  it('rejects a calibration without a valid date and machine', () => {
    const message = refusal(
      changed(document => {
        document.measuredOn = 'yesterday'
        document.machine = ''
      }),
    )
    assert.match(message, /measuredOn: expected a date like 2026-11-27, got "yesterday"/)
    assert.match(message, /machine: expected text, got ""/)
  })

  it('refuses a main thread share outside 0 to 1', () => {
    const text = changed(({ values }) => {
      Object.assign(values['node.cpuUsPerPing'] ?? {}, { mainThreadShare: 2 })
    })
    assert.throws(
      () => parseConstants(text, 'mine.json'),
      /mainThreadShare: expected a number from 0 to 1, got 2/,
    )
  })

  it('accepts an older document that lacks newer constants, and marks their shipped values as assumed', () => {
    const later = [
      'queue.cpuUsPerAppended',
      'queue.cpuUsPerDone',
      'queue.bytesPerHadId',
      'node.cpuUsPerKept',
      'node.cpuUsPerKeptAlone',
      'node.cpuUsPerTurn',
      'node.cpuUsPerColdTurn',
      'node.cpuUsPerPing',
      'node.cpuUsPerWill',
      'node.bytesPerWill',
      'node.cpuUsPerClientSecond',
      'node.cpuUsPerRepeatedFilter',
      'etcd.bytesPerLoggedClaim',
      'retained.cpuUsPerRead',
      'retained.cpuUsPerSharedLookup',
      'mesh.cpuUsPerFrame',
      'copy.cpuUsPerMessage',
      'copy.cpuUsPerMessageAlone',
    ] as const
    const text = changed(({ values }) => {
      for (const name of later) Reflect.deleteProperty(values, name)
    })
    const { values } = parseConstants(text, 'mine.json')
    for (const name of later)
      assert.deepEqual(
        [values[name].origin, values[name].value],
        ['assumed', shippedConstants.values[name].value],
      )
  })
})
