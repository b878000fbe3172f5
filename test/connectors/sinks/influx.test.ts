import assert from 'node:assert/strict'
import { previewMapping } from '../../../cli/commands/admin/connector-preview.ts'
import { connectorSchema } from '../../../src/connectors/types/connector-types.ts'
import { InfluxServer } from '../../support/influx-server.ts'
import { ENQUEUED_US, message, sinkOpener } from './sink-harness.ts'

const batchOf = (...payloads: string[]) =>
  payloads.map((payload, at) => message(payload, { enqueuedUs: ENQUEUED_US + at }))

describe('line protocol on InfluxDB', function () {
  this.timeout(120_000)
  const openSink = sinkOpener()
  let server: InfluxServer
  const open = (payload?: string, query = '') =>
    openSink({ type: 'http', format: 'lines', url: `${server.url}/write?db=iot${query}`, payload })

  before(async () => (server = await InfluxServer.start()))
  after(() => server.close())

  it('stores every type of field, and a time in nanoseconds, unchanged', async () => {
    const sink = await open(
      'types,tag=${lpTag(json.s)} i=${int(json.i)}i,f=${double(json.f)},b=${bool(json.b)},s=${lpString(json.s)} ${json.ns}',
    )
    const text = 'é, a="b\\c"'
    const payload = `{"i":9223372036854775807,"f":-1.5e-7,"b":true,"s":${JSON.stringify(text)},"ns":1700000000123456789}`
    assert.equal(await sink.send(batchOf(payload)), 'accepted')
    assert.deepEqual(await server.query('SELECT i, f, b, s, "tag" FROM types'), [
      ['1700000000123456789', '9223372036854775807', '-1.5e-7', true, text, text],
    ])
  })

  it('accepts final line breaks, and several points in one payload', async () => {
    const batch = batchOf('ends v=1 1\n', 'ends v=1 2\r\n', '# note\nends v=1 3\r\n\nends v=1 4\n')
    assert.equal(await (await open()).send(batch), 'accepted')
    assert.equal((await server.query('SELECT v FROM ends')).length, 4)
  })

  it('takes the lines of a template, but lets no value add one', async () => {
    const sink = await open('block v=${text} 1\nblock v=0 2\n')
    assert.partialDeepStrictEqual(await sink.send(batchOf('1', '1 3\nblock v=1')), [
      'accepted',
      { outcome: 'reject' },
    ])
    assert.equal((await server.query('SELECT v FROM block')).length, 2)
  })

  it('does not let an unclosed string swallow the next message', async () => {
    await (await open()).send(batchOf('open s="a', 'open v=1 1', 'open s=" 2'))
    assert.deepEqual(await server.query('SELECT * FROM open'), [['1', '1']])
  })

  it('stores each point without a time once, although a refused batch is sent again', async () => {
    const sink = await open()
    const batch = batchOf(
      ...Array.from({ length: 50 }, (_, at) => `once,a=b\\ c s="x 1",v=${at}i`),
      'once broken',
    )
    assert.partialDeepStrictEqual(await sink.send(batch), { outcome: 'reject' })
    for (const start of [0, 25]) assert.equal(await sink.send(batch.slice(start, start + 25)), 'accepted')
    assert.equal((await server.query('SELECT v FROM once')).length, 50)
  })

  it('adds a missing time in the precision of the URL', async () => {
    for (const unit of ['s', 'ms', 'u'])
      await (await open(undefined, `&precision=${unit}`)).send(batchOf('units v=1'))
    const times = (await server.query('SELECT v FROM units')).map(([time]) => time)
    assert.deepEqual(times, ['1700000000000000000', '1700000000123000000', '1700000000123457000'])
  })

  it('reports why the server refused a line', async () => {
    assert.match(JSON.stringify(await (await open()).send(batchOf('broken'))), /HTTP 400: .*missing fields/)
  })

  it('is not assumed for another receiver', () => {
    const sink = connectorSchema.parse({
      name: 'out',
      filters: ['#'],
      type: 'http',
      format: 'lines',
      url: `${server.url}/logs`,
    })
    const preview = (payload: string) => previewMapping(sink, { topic: 't', payload, clientId: undefined })
    assert.deepEqual(preview('started pid=1\n').record, { payload: 'started pid=1' })
    assert.equal(preview('{\n}').outcome, 'rejected')
  })
})
