import assert from 'node:assert/strict'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { ExplanationView, HoldersView, RoutesView } from '../../src/schemas/admin/routing.ts'
import type { TracePageView, TraceStartedView } from '../../src/schemas/admin/traces.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { until } from '../support/polling.ts'

interface ExportedSpan {
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly name: string
  readonly events?: readonly { readonly name: string }[]
}

/** The JSON body that a trace collector receives over HTTP. */
interface ExportedTraces {
  readonly resourceSpans: readonly {
    readonly resource: { readonly attributes: readonly { key: string; value: { stringValue?: string } }[] }
    readonly scopeSpans: readonly { readonly spans: readonly ExportedSpan[] }[]
  }[]
}

/** Uses real etcd, libp2p over TCP, LevelDB on disk, the admin API and MQTT.js clients. */
describe('explain, routes and trace on a mesh of two nodes', function () {
  this.timeout(60_000)
  let mesh: RealMesh
  let collector: Server
  const exported: (ExportedSpan & { readonly nodeId: string })[] = []

  const ask = async <T>(index: number, path: string, init?: RequestInit): Promise<T> => {
    const response = await fetch(`${mesh.node(index).adminUrl}${path}`, init)
    assert.ok(response.ok, `${path}: ${response.status}`)
    return (await response.json()) as T
  }

  before(async () => {
    collector = createServer((request, response) => {
      const parts: Buffer[] = []
      request.on('data', (part: Buffer) => parts.push(part))
      request.on('end', () => {
        const { resourceSpans } = JSON.parse(Buffer.concat(parts).toString()) as ExportedTraces
        for (const { resource, scopeSpans } of resourceSpans) {
          const nodeId = resource.attributes.find(({ key }) => key === 'service.instance.id')?.value
            .stringValue
          for (const { spans } of scopeSpans)
            exported.push(...spans.map(span => ({ ...span, nodeId: nodeId ?? '' })))
        }
        response.setHeader('content-type', 'application/json').end('{}')
      })
    })
    await new Promise<void>(resolve => collector.listen(0, '127.0.0.1', resolve))
    mesh = await RealMesh.start({
      nodeIds: ['node-0', 'node-1'],
      config: {
        ...strictBarrier,
        sessions: { drainTimeoutMs: 0 },
        observability: {
          otlpEndpoint: `http://127.0.0.1:${(collector.address() as AddressInfo).port}/v1/traces`,
        },
      },
    })
  })

  afterEach(() => mesh.endClients())

  after(async () => {
    await mesh.close()
    collector.close()
  })

  it('explains where a message would be routed without publishing it', async () => {
    const [near, far] = [await mesh.connect(0, 'near'), await mesh.connect(1, 'far')]
    let received = 0
    for (const client of [near, far]) client.on('message', () => received++)
    await near.subscribeAsync('plant/+/heat', { qos: 1 })
    await far.subscribeAsync('plant/1/heat', { qos: 2 })
    await far.subscribeAsync('plant/#', { qos: 0 })
    await far.subscribeAsync('$share/g/plant/1/heat', { qos: 1 })
    const found = await ask<ExplanationView>(0, '/api/v1/explain?topic=plant/1/heat')
    assert.deepEqual(found.local, {
      total: 1,
      clients: [
        {
          clientId: 'near',
          filters: ['plant/+/heat'],
          qos: 1,
          noLocal: false,
          skipped: false,
          denied: false,
          outcome: 'sent',
        },
      ],
    })
    const [node] = found.nodes.list
    assert.equal(node?.nodeId, 'node-1')
    assert.ok(node.reasons.some(reason => reason.kind === 'pattern' && reason.filter === 'plant/#'))
    assert.ok(node.reasons.some(reason => reason.kind === 'exact'))
    assert.deepEqual([node.known, node.linkUp, node.presence], [true, true, 'member'])
    assert.equal(found.groups.list[0]?.chosenNode, 'node-1')
    assert.equal(found.groups.list[0].because, 'the only node with a member')
    assert.match(found.waitsFor.join('\n'), /node-1 to accept it/)
    // node-1 reports the same interest sequence and incarnation that node-0 has applied.
    const own = await ask<RoutesView>(1, '/api/v1/routes')
    assert.equal(own.nodes.find(({ self }) => self)?.sequence, node.sequence)
    assert.equal(own.nodes.find(({ self }) => self)?.incarnation, node.incarnation)
    assert.equal(received, 0)
    // Otherwise the filter would linger, and be counted by the next test.
    await far.unsubscribeAsync('plant/1/heat')
  })

  it('lists routes, and the nodes subscribed to one filter', async () => {
    const far = await mesh.connect(1, 'far')
    await far.subscribeAsync(['site/+', 'site/exact'])
    const { nodes: routes, patterns } = await ask<RoutesView>(0, '/api/v1/routes?node=node-1')
    assert.deepEqual(patterns.list, [{ nodeId: 'node-1', group: null, filter: 'site/+', members: 1 }])
    const row = routes.find(({ nodeId }) => nodeId === 'node-1')
    assert.deepEqual([row?.exactFilters, row?.table?.estimatedFilters], [1, 1])
    const holders = await ask<HoldersView>(0, '/api/v1/routes/holders?filter=site/exact')
    assert.deepEqual(
      holders.holders.map(({ nodeId, certain }) => [nodeId, certain]),
      [['node-1', false]],
    )
  })

  it('refuses to explain an invalid topic', async () => {
    const response = await fetch(`${mesh.node(0).adminUrl}/api/v1/explain?topic=${encodeURIComponent('a/#')}`)
    assert.equal(response.status, 400)
    assert.deepEqual(await response.json(), {
      error: { code: 'TOPIC_INVALID', message: 'the topic misuses a wildcard' },
    })
  })

  it('refuses to trace a shared subscription filter', async () => {
    const response = await fetch(`${mesh.node(0).adminUrl}/api/v1/traces`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ filter: '$share/g/way/#', seconds: 1 }),
    })
    assert.equal(response.status, 400)
    assert.match(await response.text(), /TOPIC_INVALID.*must not begin with \$share/)
  })

  it('traces a message across both nodes to its acknowledgement, and exports its spans', async () => {
    const [publisher, far] = [await mesh.connect(0, 'publisher'), await mesh.connect(1, 'far')]
    await far.subscribeAsync('way/+', { qos: 1 })
    const arrived = new Promise<void>(resolve => far.once('message', () => resolve()))
    // Start the trace on the non-ingress node, which must collect the other node's spans.
    const { name } = await ask<TraceStartedView>(1, '/api/v1/traces', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ filter: 'way/#', seconds: 30 }),
    })
    // node-0 starts tracing asynchronously, so publish until one of its spans appears.
    const isTracing = async (): Promise<boolean> => {
      await publisher.publishAsync('way/1', 'x', { qos: 1 })
      return (await ask<TracePageView>(1, `/api/v1/traces/${name}`)).spans.some(
        span => span.name === 'publish',
      )
    }
    await until(isTracing)
    await arrived
    const isWhole = ({ spans }: TracePageView): boolean => {
      const root = spans.find(span => span.name === 'publish')
      const names = spans.filter(span => span.traceId === root?.traceId).map(span => span.name)
      return ['publish', 'forward', 'receive'].every(part => names.includes(part as 'publish'))
    }
    const readTrace = () => ask<TracePageView>(1, `/api/v1/traces/${name}`)
    await until(async () => isWhole(await readTrace()))
    const { spans } = await readTrace()
    const root = spans.find(span => span.name === 'publish')
    const parts = spans.filter(span => span.traceId === root?.traceId)
    const steps = parts.flatMap(span => span.events.map(event => `${span.nodeId} ${span.name} ${event.name}`))
    for (const step of [
      'node-0 publish matched',
      'node-0 publish acknowledged',
      'node-0 forward sent',
      'node-0 forward accepted',
      'node-1 receive matched',
      'node-1 receive accepted',
    ]) {
      assert.ok(steps.includes(step), `${step} is not among ${steps.join(', ')}`)
    }
    assert.equal(root?.attributes['messaging.client.id'], 'publisher')
    await ask(1, `/api/v1/traces/${name}`, { method: 'DELETE' })
    assert.equal((await fetch(`${mesh.node(1).adminUrl}/api/v1/traces/${name}`)).status, 404)
    const exportedSpans = () => exported.filter(span => span.traceId === root.traceId)
    await until(() => ['forward', 'receive'].every(hop => exportedSpans().some(span => span.name === hop)))
    const ofTrace = exportedSpans()
    const receive = ofTrace.find(span => span.name === 'receive')
    assert.equal(receive?.nodeId, 'node-1')
    const forward = ofTrace.find(span => span.spanId === receive.parentSpanId)
    assert.equal(forward?.name, 'forward')
    assert.equal(forward.parentSpanId, root.spanId)
    assert.deepEqual(
      forward.events?.map(event => event.name),
      ['sent', 'accepted'],
    )
  })
})
