import assert from 'node:assert/strict'
import { LineFormat } from '../../src/connectors/mapping/lines.ts'
import { connectorSchema } from '../../src/connectors/types/connector-types.ts'

const ENQUEUED_US = 1_700_000_000_123_457
const TIMES = {
  '1700000000123457000': ['', 'auto', 'n', 'ns', 'nanosecond'],
  '1700000000123457': ['u', 'us', 'microsecond'],
  '1700000000123': ['ms', 'millisecond'],
  '1700000000': ['s', 'second'],
}

describe('the precision in the URL of an InfluxDB sink', () => {
  const faultOf = (url: string, format = 'lines'): string | undefined =>
    connectorSchema.safeParse({ name: 'out', type: 'http', filters: ['#'], url, format }).error?.message

  for (const path of ['/write', '/api/v2/write', '/api/v3/write_lp'])
    it(`is the unit of an added time at ${path}, in every spelling`, () => {
      for (const [time, precisions] of Object.entries(TIMES))
        for (const precision of precisions) {
          const format = new LineFormat(`http://influx${path}?precision=${precision}`)
          assert.equal(String(format.encode(Buffer.from('m v=1'), ENQUEUED_US)), `m v=1 ${time}`, precision)
        }
    })

  it('is refused if it is unknown, also in a stored definition', () => {
    for (const precision of ['micros', 'US', 'constructor']) {
      const url = `http://influx/write?precision=${precision}`
      assert.match(faultOf(url) ?? '', /unknown precision/)
      assert.throws(() => new LineFormat(url), /unknown precision/)
    }
  })

  it('is not checked for another receiver or format', () => {
    assert.equal(faultOf('http://host/logs?precision=2'), undefined)
    assert.equal(faultOf('http://host/write?precision=2', 'envelope'), undefined)
  })

  it('leaves the report of an invalid URL unchanged', () => {
    assert.match(faultOf('influx') ?? '', /expected a URL/)
  })
})
