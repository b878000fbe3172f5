import assert from 'node:assert/strict'
import type { ClientHistoryView, RefusalsView } from '../../src/schemas/admin/history.ts'
import { runCli } from '../cli/run-cli.ts'
import { until } from '../support/polling.ts'
import { RealMesh } from '../support/real-mesh.ts'

describe('client history', function () {
  this.timeout(30_000)
  let mesh: RealMesh

  before(async () => {
    const config = { mqtt: { host: '127.0.0.1', port: 0, topicLevelsMax: 3 } }
    mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], store: 'shared', config })
  })
  afterEach(() => mesh.endClients())
  after(() => mesh.close())

  async function historyOf(clientId: string): Promise<string[]> {
    const url = `${mesh.node(0).adminUrl}/api/v1/history?${new URLSearchParams({ clientId })}`
    const { events, unresponsive } = (await (await fetch(url)).json()) as ClientHistoryView
    assert.deepEqual(unresponsive, [])
    return events.map(({ nodeId, event, cause }) => `${nodeId} ${event}${cause === null ? '' : ` ${cause}`}`)
  }

  it('combines the connections, disconnections and takeovers recorded on all nodes', async () => {
    const kept = { clean: false, properties: { sessionExpiryInterval: 600 } }
    const first = await mesh.connect(0, 'roamer', kept)
    const gone = new Promise(resolve => first.once('close', () => resolve(undefined)))
    const second = await mesh.connect(1, 'roamer', kept)
    await gone
    await second.endAsync()
    const third = await mesh.connect(1, 'roamer', { ...kept, clean: true })
    await third.endAsync()
    assert.deepEqual(await historyOf('roamer'), [
      'node-0 connected',
      'node-0 taken-over taken-over',
      'node-1 connected',
      'node-1 disconnected left',
      'node-1 session-ended',
      'node-1 connected',
      'node-1 disconnected left',
    ])
    assert.deepEqual(await historyOf('nobody'), [])
  })

  it('records why a client was disconnected or refused', async () => {
    const client = await mesh.connect(1, 'bad "one"', { username: 'eve', password: 'x' })
    const gone = new Promise(resolve => client.once('close', () => resolve(undefined)))
    client.publish('a/b/c/d', 'too deep', { qos: 1 })
    await gone
    await fetch(`${mesh.node(0).adminUrl}/api/v1/bans`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ by: 'user', value: 'eve' }),
    })
    await assert.rejects(mesh.connect(0, 'bad "one"', { username: 'eve', password: 'x' }))
    const { stdout, code } = await runCli(['history', 'bad "one"', '--admin', mesh.node(0).adminUrl])
    assert.equal(code, 0)
    assert.match(stdout, /node-1 +connected +127\.0\.0\.1:\d+ +eve +MQTT 5\.0, with a new session/)
    assert.match(stdout, /node-1 +disconnected .* topic has too many levels/)
    assert.match(stdout, /node-0 +refused .* an operator has banned/)
    const { refusals } = (await (
      await fetch(`${mesh.node(1).adminUrl}/api/v1/refusals`)
    ).json()) as RefusalsView
    assert.partialDeepStrictEqual(refusals, [
      { clientId: 'bad "one"', username: 'eve', nodeId: 'node-0', count: 1 },
    ])
  })

  it('shows the commands that a client never got, as do `sessions` and `losses`', async () => {
    const kept = { clean: false, properties: { sessionExpiryInterval: 600 } }
    const ask = async (...words: string[]) =>
      (await runCli([...words, '--admin', mesh.node(0).adminUrl])).stdout
    const charger = await mesh.connect(1, 'charger', kept)
    await charger.subscribeAsync('cmd/#', { qos: 1 })
    await charger.endAsync()
    const backend = await mesh.connect(0, 'backend')
    await backend.publishAsync('cmd/unlock', 'now', { qos: 1, properties: { messageExpiryInterval: 500 } })
    assert.match(await ask('sessions', 'charger'), /EXPIRES\ncmd\/unlock +1 +3 +now +in 8m/)
    assert.match(await ask('losses'), /^no discarded messages/)
    await mesh.connect(0, 'charger', { ...kept, clean: true })
    await until(async () => (await historyOf('charger')).includes(' discarded'))
    const loss = 'discarded 1 message, because the client started a new session'
    assert.ok((await ask('history', 'charger')).includes(`${loss}; latest topics: cmd/unlock`))
    assert.ok((await ask('sessions', 'charger')).includes(`${loss} (cmd/unlock)`))
    assert.match(
      await ask('losses', '--client', 'charger'),
      /client charger +1 +session-replaced +cmd\/unlock/,
    )
    assert.match(await ask('losses', '--queue', 'charger'), /^no discarded messages/)
  })

  it('records denied publishes', async () => {
    const client = await mesh.connect(1, 'pump')
    for (const topic of ['$SYS/a', '$SYS/b']) await assert.rejects(client.publishAsync(topic, '', { qos: 1 }))
    const { stdout } = await runCli(['history', 'pump', '--admin', mesh.node(0).adminUrl])
    assert.match(stdout, /node-1 +publish-denied .* to \$SYS\/b \(the latest of 2 denied messages\)/)
  })
})
