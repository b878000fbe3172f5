import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { FinishedSpan } from '../../core/ports/tracing.ts'
import { createLogger } from '../../src/observability/logger.ts'
import { OtlpSpanExporter } from '../../src/observability/otlp-span-exporter.ts'

const span: FinishedSpan = {
  traceId: '0af7651916cd43dd8448eb211c80319c',
  spanId: 'b7ad6b7169203331',
  parentSpanId: '00f067aa0ba902b7',
  name: 'receive',
  nodeId: 'node-0',
  startMs: 1_700_000_000_000.25,
  endMs: 1_700_000_000_001.5,
  attributes: { 'messaging.system': 'mqtt' },
  events: [{ name: 'accepted', atMs: 1_700_000_000_001, attributes: { clients: 2 } }],
  isComplete: true,
}

describe('OtlpSpanExporter', () => {
  let server: Server
  let bodies: string[]
  let status: number
  let lines: string[]

  let headers: IncomingHttpHeaders

  const open = (): OtlpSpanExporter => {
    const { port } = server.address() as AddressInfo
    const logger = createLogger({
      level: 'warn',
      format: 'json',
      destination: { write: line => lines.push(line) },
    })
    const url = `http://127.0.0.1:${port}/v1/traces`
    return new OtlpSpanExporter({ url, cluster: 'c', nodeId: 'node-0', version: '1.0.0' }, logger)
  }

  beforeEach(async () => {
    process.env['OTEL_EXPORTER_OTLP_HEADERS'] = 'x-key=a%20b,x=1'
    bodies = []
    lines = []
    status = 200
    server = createServer((request, response) => {
      const parts: Buffer[] = []
      request.on('data', (part: Buffer) => parts.push(part))
      request.on('end', () => {
        bodies.push(Buffer.concat(parts).toString())
        headers = request.headers
        response.writeHead(status, { 'content-type': 'application/json' }).end('{}')
        server.emit('answered')
      })
    })
    await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  })

  afterEach(() => {
    delete process.env['OTEL_EXPORTER_OTLP_HEADERS']
    server.close()
  })

  it('flushes queued spans on close, with their ids and timestamps', async () => {
    const exporter = open()
    exporter.export(span)
    await exporter.close()
    assert.equal(bodies.length, 1)
    const { resourceSpans } = JSON.parse(bodies[0] ?? '') as {
      resourceSpans: [{ resource: unknown; scopeSpans: [{ spans: [Record<string, unknown>] }] }]
    }
    const [sent] = resourceSpans[0].scopeSpans[0].spans
    assert.equal(sent['traceId'], span.traceId)
    assert.equal(sent['spanId'], span.spanId)
    assert.equal(sent['parentSpanId'], span.parentSpanId)
    assert.equal(sent['startTimeUnixNano'], '1700000000000250000')
    assert.equal(sent['endTimeUnixNano'], '1700000000001500000')
    assert.match(JSON.stringify(resourceSpans[0].resource), /"service.instance.id".*"node-0"/)
    assert.deepEqual([headers['x-key'], headers['x']], ['a b', '1'])
    assert.deepEqual(lines, [])
  })

  it('retries a batch that a busy collector rejected', async () => {
    status = 503
    const exporter = open()
    exporter.export(span)
    await once(server, 'answered')
    status = 200
    await once(server, 'answered')
    await exporter.close()
    assert.equal(bodies.length, 2)
    assert.equal(bodies[0], bodies[1])
    assert.deepEqual(lines, [])
  })

  it('warns once when the collector rejects spans', async () => {
    status = 400
    const exporter = open()
    exporter.export(span)
    await exporter.close()
    assert.equal(lines.length, 1)
    assert.match(lines[0] ?? '', /failed to export spans.*otlpEndpoint/)
    assert.match(lines[0] ?? '', /"error":"HTTP 400"/)
  })

  it('warns once for several failed batches', async () => {
    status = 400
    const exporter = open()
    for (let count = 0; count < 600; count++) exporter.export(span)
    await exporter.close()
    assert.deepEqual([bodies.length, lines.length], [3, 1])
  })
})
