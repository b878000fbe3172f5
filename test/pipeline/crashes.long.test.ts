import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { login, PERSISTENT } from '../directory/support.ts'
import { startPrivateEtcd } from '../support/private-etcd.ts'
import { until } from '../support/polling.ts'
import { BrokerProcess, type ExtraConfig } from '../support/broker-process.ts'

const rules = [
  { name: 'move', filters: ['old/#'], rewrite: 'new/${tail(1)}' },
  { name: 'mark', filters: ['new/#'], stamp: { client: '${clientId}' } },
  { name: 'copy', filters: ['new/#'], republish: { topic: 'copy/${tail(1)}' } },
]
/** A hooks module that keeps its node from forwarding, which holds open the moment between a commit and the forward. */
const WITHHOLDING = `
  import { PeerForwarder } from '${import.meta.resolve('../../routing/forward/peer-forwarder.ts')}'
  PeerForwarder.prototype.forward = (_nodeId, _message, acceptance) => acceptance?.expect()
  export default {}`

describe('rules in a broker process that is killed', function () {
  this.timeout(300_000)
  const cleanups: (() => Promise<unknown>)[] = []
  let directory: string

  const start = async (id: string, config: ExtraConfig = {}): Promise<BrokerProcess> => {
    await mkdir(join(directory, id), { recursive: true })
    const node = { id, dataDir: join(directory, id, 'data') }
    const broker = await BrokerProcess.start(join(directory, id), { ...config, node, rules })
    cleanups.push(() => broker.kill())
    return broker
  }
  const connect = (broker: BrokerProcess, clientId: string) => login(broker, '', { clientId, ...PERSISTENT })

  beforeEach(async () => (directory = await mkdtemp(join(tmpdir(), 'grapevine-pipeline-'))))
  afterEach(async () => {
    for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp()
    await rm(directory, { recursive: true, force: true, maxRetries: 5 })
  })

  it('deliver the copy of a message that was acknowledged', async () => {
    const broker = await start('a')
    const [reader, publisher] = [await connect(broker, 'reader'), await connect(broker, 'p')]
    await reader.subscribe('copy/#', { qos: 1 })
    await reader.disconnect()
    publisher.publish('old/a', 'x', { qos: 1, messageId: 1 })
    await publisher.take('puback')
    await broker.kill()
    const returned = await connect(await start('a'), 'reader')
    assert.equal((await returned.take('publish')).topic, 'copy/a')
  })

  it('deliver a QoS 2 message once, rewritten and stamped, that was committed but not forwarded', async () => {
    const etcd = await startPrivateEtcd()
    cleanups.push(() => etcd.close())
    const config = {
      coordination: { store: 'etcd', etcd: { endpoints: [etcd.url] } },
      sessions: { replicationFactor: 1 },
      routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 },
    }
    const hooks = { file: join(directory, 'withholding.mjs') }
    await writeFile(hooks.file, WITHHOLDING)
    const [survivor, victim] = [await start('a', config), await start('b', { ...config, hooks })]
    const [remote, local] = [await connect(survivor, 'remote'), await connect(victim, 'local')]
    for (const reader of [remote, local]) await reader.subscribe('new/#', { qos: 2 })
    await local.disconnect()
    const first = await connect(victim, 'p')
    first.publish('old/a', 'once', { qos: 2, messageId: 1 })
    await until(async () => (await victim.metric('grapevine_rule_applied_total{rule="copy"}')) === 1)
    // The journal commits in order, so this SUBACK shows that the message is committed.
    await (await connect(victim, 'witness')).subscribe('unused')
    await victim.kill()
    assert.deepEqual(await remote.drainPayloads(), [])

    const restarted = await start('b', config)
    const publisher = await connect(restarted, 'p')
    publisher.publish('old/a', 'once', { qos: 2, messageId: 1, dup: true })
    publisher.publish('old/a', 'last', { qos: 2, messageId: 2 })
    for (const reader of [remote, await connect(restarted, 'local')])
      for (const expected of ['once', 'last']) {
        const { topic, payload, properties } = await reader.take('publish')
        assert.deepEqual(
          [topic, String(payload), properties?.userProperties?.['client']],
          ['new/a', expected, 'p'],
        )
      }
  })
})
