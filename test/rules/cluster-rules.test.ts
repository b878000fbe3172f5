import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { IPublishPacket } from 'mqtt'
import { parse } from 'yaml'
import type { DryRun } from '../../core/ports/rules.ts'
import type { RulesView } from '../../src/schemas/admin/rules.ts'
import { runCli } from '../cli/run-cli.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'
import { codeBlock } from '../pipeline/code-block.ts'

const EXAMPLE = codeBlock('docs/use/RULES.md', 'yaml', 'rules:')
const HOT = '{"celsius":90}'

describe('rules in a cluster', function () {
  this.timeout(120_000)
  let mesh: RealMesh

  const request = async (index: number, method: string, path: string, body?: object): Promise<unknown> => {
    const content = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
    return (await fetch(`${mesh.node(index).adminUrl}/api/v1/${path}`, { method, ...content })).json()
  }
  const apply = async (body: object): Promise<void> => {
    // Applying the same rules again only waits longer.
    while (((await request(0, 'PUT', 'rules', body)) as RulesView).pending.length > 0);
  }
  /** Subscribes on node 0. Returns a function that waits for the next `count` messages. */
  const subscribe = async (filter = '#') => {
    const client = await mesh.connect(0, `reader of ${filter}`)
    const packets: IPublishPacket[] = []
    client.on('message', (_topic, _payload, packet) => packets.push(packet))
    await client.subscribeAsync(filter, { qos: 1 })
    return async (count: number) => {
      while (packets.length < count) await new Promise(resolve => client.once('message', resolve))
      return packets.splice(0, count).map(({ topic, payload, properties }) => ({
        topic,
        payload: String(payload),
        userProperties: { ...properties?.userProperties },
      }))
    }
  }

  before(async () => {
    const rules = [{ name: 'seed', filters: ['seeded'], reject: 'error' }]
    const config = { ...strictBarrier, rules, queues: { declared: [{ name: 'jobs' }] } }
    mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], config })
    await assert.rejects(mesh.node(1).publish({ topic: 'seeded', payload: '' }), /rule seed/)
  })
  beforeEach(() => apply(parse(EXAMPLE) as object))
  afterEach(() => mesh.endClients())
  after(() => mesh.close())

  it('are refused for a misspelt keyword or format in a schema', async () => {
    const put = (schema: object) =>
      request(0, 'PUT', 'rules', { rules: [{ name: 'valid', filters: ['t'], schema }] })
    assert.match(JSON.stringify(await put({ requierd: ['a'] })), /"error".*requierd at # checks nothing/)
    assert.match(JSON.stringify(await put({ format: 'datetime' })), /"error".*datetime at # is not checked/)
  })

  it('are refused for a control character in the fixed text of a topic or stamp', async () => {
    for (const action of [{ rewrite: 'a\n' }, { republish: { topic: 'a\t' } }, { stamp: { site: 'b\n' } }]) {
      const response = await request(0, 'PUT', 'rules', { rules: [{ name: 'r', filters: ['t'], ...action }] })
      assert.match(JSON.stringify(response), /"error".*rules.0: its topic or stamp has a control character/)
    }
  })

  it('act on every node and at every QoS as a dry run predicts, and replace forged stamps', async () => {
    const next = await subscribe()
    const oven = await mesh.connect(1, 'oven')
    for (const qos of [0, 1, 2] as const) {
      const sample = { topic: 'old/7/temp', payload: HOT, clientId: 'oven', qos }
      const predicted = (await request(0, 'POST', 'rules/test', sample)) as DryRun
      const forged = qos > 0 && { properties: { userProperties: { user: ['admin', 'root'] } } }
      await oven.publishAsync('telemetry/7', '{"celsius":-300}', { qos })
      await oven.publishAsync(sample.topic, HOT, { qos, ...forged })
      const userProperties = { client: 'oven', user: '', via: 'client' }
      const received = await next(2)
      assert.deepEqual(received, [
        { topic: 'telemetry/7', payload: HOT, userProperties },
        { topic: 'alerts/7', payload: '{"device":"oven","celsius":90}', userProperties },
      ])
      assert.partialDeepStrictEqual([predicted.message, ...predicted.copies], received)
    }
    assert.partialDeepStrictEqual(await request(0, 'GET', 'rules'), {
      rules: [{ name: 'noise', matched: 6, applied: 3, errors: 0 }],
    })
  })

  it('apply to wills, bridges, the admin API and embedded publishes', async () => {
    const next = await subscribe('from/#')
    const via = async () => (await next(1))[0]?.userProperties['via']
    const client = await mesh.connect(1, 'mortal', { will: { topic: 'from/will', payload: 'x' } })
    client.stream.destroy()
    assert.equal(await via(), 'will')
    await request(1, 'POST', 'publish', { topic: 'from/admin', payload: 'x' })
    assert.equal(await via(), 'admin')
    await mesh.node(1).publish({ topic: 'from/program', payload: 'x' })
    assert.equal(await via(), 'embedded')
    await mesh.node(1).publish({ topic: 'far', payload: 'x', qos: 1, retain: true })
    const topics = [{ filter: 'far', direction: 'in', localPrefix: 'from/' }]
    await request(1, 'PUT', 'connectors/in', {
      definition: { type: 'mqtt', urls: [`mqtt://${mesh.node(1).mqttAddress}`], topics },
    })
    assert.equal(await via(), 'bridge')
    await request(1, 'DELETE', 'connectors/in')
  })

  it('do not return a rewritten or copied import over its bridge', async () => {
    const far = await RealMesh.start({ nodeIds: ['far'], store: 'shared' })
    try {
      const next = await subscribe('alerts/#')
      const remote = await far.connect(0, 'remote')
      await remote.publishAsync('old/7/temp', HOT, { qos: 1, retain: true })
      await remote.subscribeAsync(['telemetry/#', 'alerts/#'], { qos: 1 })
      const firstExport = new Promise(resolve => remote.once('message', resolve))
      const topics = [
        { filter: 'old/#', direction: 'in' },
        ...['telemetry/#', 'alerts/#'].map(filter => ({ filter, direction: 'out' })),
      ]
      const definition = { type: 'mqtt', urls: [`mqtt://${far.node(0).mqttAddress}`], topics }
      await request(1, 'PUT', 'connectors/far', { definition })
      assert.equal((await next(1))[0]?.topic, 'alerts/7')
      await mesh.node(1).publish({ topic: 'telemetry/own', payload: '{"celsius":1}', qos: 1, retain: true })
      assert.equal(await firstExport, 'telemetry/own')
    } finally {
      await request(1, 'DELETE', 'connectors/far')
      await request(1, 'DELETE', 'retained?filter=telemetry/%23')
      await far.close()
    }
  })

  it('report a rejection to each source that can be told, and keep clients connected', async () => {
    const next = await subscribe('telemetry/#')
    const [modern, legacy] = [
      await mesh.connect(1, 'v5'),
      await mesh.connect(1, 'v3', { protocolVersion: 4 }),
    ]
    const bad = { topic: 'telemetry/1', payload: '{"celsius":"hot"}' }
    for (const qos of [1, 2] as const) {
      await assert.rejects(modern.publishAsync(bad.topic, bad.payload, { qos }), { code: 0x99 })
      await legacy.publishAsync(bad.topic, bad.payload, { qos })
    }
    const error = { code: 'MESSAGE_REFUSED', message: 'rejected by the rule valid: /celsius must be number' }
    assert.deepEqual(await request(1, 'POST', 'publish', bad), { error })
    await assert.rejects(mesh.node(1).publish(bad), { code: error.code, message: /rule valid/ })
    await modern.publishAsync('telemetry/good', HOT, { qos: 2 })
    assert.equal((await next(1))[0]?.topic, 'telemetry/good')
  })

  it('retain under the new topic, and delete through the old one despite a schema', async () => {
    const retained = () => request(1, 'GET', 'retained/message?topic=telemetry/9')
    await mesh.node(1).publish({ topic: 'old/9/temp', payload: HOT, qos: 1, retain: true })
    await request(1, 'DELETE', 'retained?topic=old/9/temp')
    assert.partialDeepStrictEqual(await retained(), { payload: HOT })
    await mesh.node(1).publish({ topic: 'old/9/temp', payload: '', qos: 1, retain: true })
    assert.partialDeepStrictEqual(await retained(), { error: { code: 'RETAINED_UNKNOWN' } })
  })

  it('validate and copy a direct publish to a queue, but not an acknowledgement', async () => {
    const filters = ['$queue/jobs/#']
    await apply({
      rules: [
        { name: 'job', filters, schema: { type: 'object' } },
        { name: 'audit', filters, republish: { topic: 'audit' } },
      ],
    })
    const next = await subscribe('audit')
    const client = await mesh.connect(1, 'producer')
    await assert.rejects(client.publishAsync('$queue/jobs/a', '1', { qos: 1 }), { code: 0x99 })
    await client.publishAsync('$queue/jobs/$ack', '', { qos: 1 })
    await client.publishAsync('$queue/jobs/a', '{}', { qos: 1 })
    assert.equal((await next(1))[0]?.payload, '{}')
  })

  it('stay unchanged after an invalid or conflicting update', async () => {
    const before = (await request(0, 'GET', 'rules')) as RulesView
    const invalid = { rules: [{ name: 'a', filters: ['#'], drop: true, where: 'json.all(x, x)' }] }
    assert.match(JSON.stringify(await request(0, 'PUT', 'rules', invalid)), /BAD_REQUEST.*rules.0.where/)
    assert.match(
      JSON.stringify(await request(0, 'PUT', 'rules', { rules: [], revision: 999 })),
      /RULES_CONFLICT/,
    )
    assert.match(JSON.stringify(await request(0, 'DELETE', 'rules/absent')), /RULE_UNKNOWN/)
    assert.partialDeepStrictEqual(await request(1, 'GET', 'rules'), { revision: before.revision })
  })

  it('are managed and explained by the command line', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-rules-'))
    const file = join(directory, 'rules.yaml')
    const cli = async (...args: string[]): Promise<string> => {
      const { stdout, stderr } = await runCli([...args, '--admin', mesh.node(0).adminUrl])
      return stdout + stderr
    }
    try {
      await writeFile(file, EXAMPLE)
      assert.match(await cli('rules', 'delete', 'hot'), /5 rules/)
      assert.match(await cli('rules', 'test', 'old/7/temp', HOT, '--file', file), /copied to alerts\/7/)
      assert.match(await cli('rules', 'apply', '--file', file), /6 rules/)
      assert.match(
        await cli('explain', 'old/7/temp'),
        /legacy +rewrite\n +valid +schema[^]*rewritten to telemetry\/7/,
      )
      await writeFile(file, 'rule: []')
      assert.match(await cli('rules', 'apply', '--file', file), /has no rules list/)
      assert.match(await cli('rules'), /^hot +republish +telemetry\/# +0 +0 +0/m)
    } finally {
      await rm(directory, { recursive: true })
    }
  })

  it('are loaded by a restarted node, which warns that its configuration differs', async () => {
    await mesh.node(1).stop()
    await mesh.startAgain(1)
    await mesh.node(1).publish({ topic: 'seeded', payload: '' })
    await assert.rejects(mesh.node(1).publish({ topic: 'telemetry/1', payload: 'x' }), /rule valid/)
    assert.match(JSON.stringify(await request(1, 'GET', 'status')), /the rules differ/)
  })
})
