import assert from 'node:assert/strict'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'

interface Listing {
  readonly messages: readonly { readonly topic: string }[]
  readonly next: string | null
}

describe('messages published through the admin API of a two-node cluster', function () {
  this.timeout(30_000)
  let mesh: RealMesh

  before(async () => {
    mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], store: 'shared', config: strictBarrier })
  })
  afterEach(() => mesh.endClients())
  after(() => mesh.close())

  async function ask(index: number, method: string, path: string, body?: object): Promise<unknown> {
    const response = await fetch(`${mesh.node(index).adminUrl}/api/v1/${path}`, {
      method,
      ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
    })
    return response.json()
  }

  const topicsOf = async (query: string): Promise<string[]> => {
    const topics: string[] = []
    let page = (await ask(1, 'GET', `retained?${query}`)) as Listing
    for (;;) {
      topics.push(...page.messages.map(({ topic }) => topic))
      if (page.next === null) return topics.sort()
      page = (await ask(1, 'GET', `retained?next=${page.next}`)) as Listing
    }
  }

  it('reach subscribers at another node', async () => {
    const subscriber = await mesh.connect(1, 'panel')
    await subscriber.subscribeAsync('site/#', { qos: 1 })
    const got = new Promise<string[]>(resolve =>
      subscriber.once('message', (topic, payload) => resolve([topic, payload.toString()])),
    )
    const answer = await ask(0, 'POST', 'publish', { topic: 'site/lamp', payload: 'on', qos: 1 })
    assert.deepEqual(answer, { nodeId: 'node-0', topic: 'site/lamp', accepted: true })
    assert.deepEqual(await got, ['site/lamp', 'on'])
  })

  it('can be retained, and then listed in pages, searched, read and deleted through the other node', async () => {
    for (let i = 0; i < 7; i++)
      await ask(0, 'POST', 'publish', { topic: `rooms/${i}/Lamp`, payload: `${i}`, qos: 1, retain: true })
    await ask(0, 'POST', 'publish', { topic: 'rooms/1/door', payload: 'x', qos: 1, retain: true })
    assert.equal((await topicsOf('limit=3')).length, 8)
    assert.equal((await topicsOf('limit=3&text=lamp')).length, 7)
    assert.deepEqual(await topicsOf('filter=rooms/1/%2B'), ['rooms/1/Lamp', 'rooms/1/door'])
    assert.ok((await topicsOf('filter=$SYS/%23')).includes('$SYS/broker/uptime'))
    const shown = (await ask(1, 'GET', 'retained/message?topic=rooms/3/Lamp')) as Record<string, unknown>
    assert.deepEqual([shown['payload'], shown['qos'], shown['bytes']], ['3', 1, 1])
    await ask(1, 'DELETE', 'retained?topic=rooms/1/door')
    assert.equal(
      ((await ask(0, 'GET', 'retained/message?topic=rooms/1/door')) as { error: { code: string } }).error
        .code,
      'RETAINED_UNKNOWN',
    )
  })

  it('can be retained with a 50 KB payload, which both nodes return', async () => {
    const payload = 'x'.repeat(50_000)
    await ask(0, 'POST', 'publish', { topic: 'large', payload, qos: 1, retain: true })
    for (const index of [0, 1]) {
      const shown = (await ask(index, 'GET', 'retained/message?topic=large')) as Record<string, unknown>
      assert.deepEqual([shown['payload'], shown['bytes']], [payload, 50_000])
    }
  })
})
