import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import mqtt, { type MqttClient } from 'mqtt'
import { DelayProxy } from '../../bench/peers/delay-proxy.ts'
import type { ConnectorsView, ConnectorView } from '../../src/schemas/admin/connectors.ts'
import { deliveryViolations, payloadOf } from '../durability/delivery-checker.ts'
import { until } from '../support/connector-outage.ts'
import { startPrivateEtcd } from '../support/private-etcd.ts'
import { BrokerProcess } from '../support/broker-process.ts'

const ROUND_TRIP_MS = 100
const TICK_MS = 50
const names = ['eu', 'us', 'asia'] as const
type Name = (typeof names)[number]
const othersThan = (name: Name): Name[] => names.filter(other => other !== name)

/** The network from one cluster to another. `traffic` is all that the link has sent, as Latin-1. */
interface Route {
  readonly from: Name
  readonly to: Name
  readonly proxy: DelayProxy
  traffic: string
}

describe('three linked clusters of two broker processes and an etcd each, 100 ms apart', function () {
  this.timeout(900_000)
  const cleanup: (() => unknown)[] = []
  const routes: Route[] = []
  const brokers: Record<Name, BrokerProcess[]> = { eu: [], us: [], asia: [] }
  const route = (from: Name, to: Name) => routes.find(one => one.from === from && one.to === to) as Route

  async function startCluster(cluster: Name, directory: string): Promise<void> {
    const etcd = await startPrivateEtcd()
    cleanup.push(() => etcd.close())
    const connectors = othersThan(cluster).map(name => ({
      name,
      type: 'link',
      urls: [`mqtt://127.0.0.1:${route(cluster, name).proxy.port}`],
      filters: ['fleet/#'],
      username: cluster,
      acceptUser: name,
      partitions: 2,
      timeoutMs: 10_000,
    }))
    for (const id of [`${cluster}-1`, `${cluster}-2`]) {
      const home = join(directory, id)
      await mkdir(home)
      const broker = await BrokerProcess.start(home, {
        node: { id, cluster, dataDir: join(home, 'data') },
        coordination: { store: 'etcd', etcd: { endpoints: [etcd.url] }, leaseTtlMs: 20_000 },
        connectors,
      })
      cleanup.push(() => broker.kill())
      brokers[cluster].push(broker)
    }
    // Each cluster accepts its two links on different nodes.
    for (const [index, from] of othersThan(cluster).entries())
      route(from, cluster).proxy.targetPort = brokers[cluster][index]?.mqttPort ?? 0
  }

  async function connect(broker: BrokerProcess | undefined): Promise<MqttClient> {
    const options = { protocolVersion: 5, reconnectPeriod: 0, keepalive: 0 } as const
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${broker?.mqttPort}`, options)
    cleanup.push(() => client.endAsync(true))
    return client
  }

  async function linksOf(name: Name): Promise<ConnectorView[]> {
    const response = await fetch(`${brokers[name][0]?.adminUrl}/api/v1/connectors`)
    return ((await response.json()) as ConnectorsView).connectors
  }

  function untilAllLinks(what: string, holds: (link: ConnectorView) => boolean): Promise<void> {
    return until(`all links ${what}`, async () => {
      const links = (await Promise.all(names.map(linksOf))).flat()
      return links.filter(link => link.state === 'connected' && link.isRouted && holds(link)).length === 6
    })
  }

  /** Cuts the network between `one` and each of `others`, in both directions. Returns a function that restores it. */
  function partition(one: Name, ...others: Name[]): () => void {
    const cut = others.flatMap(other => [route(one, other), route(other, one)])
    const heals = cut.map(({ proxy }) => proxy.partition())
    return () => heals.forEach(heal => heal())
  }

  /** Returns the retained messages that a new subscriber to `fleet/state/#` gets, by topic. */
  async function retainedOn(broker: BrokerProcess): Promise<Record<string, string>> {
    const client = await connect(broker)
    const found: Record<string, string> = {}
    const end = Promise.withResolvers<void>()
    client.on('message', (topic, payload) =>
      topic === 'end' ? end.resolve() : (found[topic] = payload.toString()),
    )
    await client.subscribeAsync(['fleet/state/#', 'end'], { qos: 1 })
    await client.publishAsync('end', '', { qos: 1 })
    await end.promise
    await client.endAsync()
    return found
  }

  before(async () => {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-regions-'))
    cleanup.push(() => rm(directory, { recursive: true, force: true }))
    for (const from of names)
      for (const to of othersThan(from)) {
        const added = { from, to, proxy: await DelayProxy.start(ROUND_TRIP_MS), traffic: '' }
        added.proxy.onRequest = chunk => (added.traffic += chunk.toString('latin1'))
        cleanup.push(() => added.proxy.close())
        routes.push(added)
      }
    await Promise.all(names.map(name => startCluster(name, directory)))
    // Wait for balancing to end, because a link partition that has just migrated does not know the remote subscriptions yet.
    await untilAllLinks(
      'are balanced',
      ({ partitions }) => new Set(partitions.map(one => one.nodeId)).size === 2,
    )
  })

  afterEach(function () {
    if (this.currentTest?.state !== 'failed') return
    for (const broker of Object.values(brokers).flat()) console.error(`---\n${broker.output}`)
  })

  after(async () => {
    for (const step of cleanup.reverse()) await step()
  })

  it('neither lose nor loop messages, agree on retained ones after network partitions, and filter the rest by subscription', async () => {
    const regions = await Promise.all(
      names.map(async name => {
        const [client, subscriber] = [await connect(brokers[name][0]), await connect(brokers[name][1])]
        const [received, probes] = [[] as string[], new Set<string>()]
        subscriber.on('message', (topic, payload) =>
          payload.length === 0 ? probes.add(topic) : received.push(payload.toString()),
        )
        await subscriber.subscribeAsync('fleet/wanted/#', { qos: 1 })
        return { name, client, received, probes }
      }),
    )
    const publishers = regions.flatMap(({ name, client }) =>
      [0, 1, 2, 3].map(index => ({
        client,
        publisher: `${name}/${index}`,
        qos: 1 as const,
        sent: 0,
        acknowledged: new Set<number>(),
      })),
    )

    // Until a link knows the remote cluster's current subscriptions, it may send unwanted topics or withhold wanted ones.
    let round = 0
    await until('every link filters by the remote interest', async () => {
      round++
      for (const { client, publisher } of publishers)
        for (const kind of ['probe/a', 'probe/b', 'probe/c', 'probe/d', 'wanted'])
          await client.publishAsync(`fleet/${kind}/${round}/${publisher}`, '', { qos: 1 })
      await untilAllLinks('are empty', ({ messages }) => messages === 0)
      const hasProbes = ({ probes }: (typeof regions)[number]) =>
        publishers.every(({ publisher }) => probes.has(`fleet/wanted/${round}/${publisher}`))
      return (
        regions.every(hasProbes) &&
        !routes.some(one => new RegExp(`fleet/probe/./${round}/`).test(one.traffic))
      )
    })

    const pending: Promise<unknown>[] = []
    let tick = 0
    const load = setInterval(() => {
      tick++
      for (const one of publishers) {
        const sequence = one.sent++
        const publish = (kind: string, payload: string) =>
          one.client.publishAsync(`fleet/${kind}/${one.publisher}`, payload, { qos: 1 })
        const wanted = publish('wanted', payloadOf(one.publisher, sequence))
        pending.push(wanted.then(() => one.acknowledged.add(sequence)))
        pending.push(publish('unsubscribed', 'x'))
      }
      // All regions overwrite and delete the same retained topics.
      for (const [index, { name, client }] of regions.entries()) {
        const payload = (tick + index) % 5 === 0 ? '' : `${name} ${tick}`
        const topic = `fleet/state/${(tick + 3 * index) % 23}`
        pending.push(client.publishAsync(topic, payload, { qos: 1, retain: true }))
      }
    }, TICK_MS)
    cleanup.push(() => clearInterval(load))
    const passTicks = (count: number, end = tick + count) => until('the load has run', () => tick >= end)
    const untilFailing = (from: Name, to: Name) =>
      until(`the link from ${from} to ${to} fails`, async () =>
        (await linksOf(from)).some(({ name, state }) => name === to && state === 'failing'),
      )

    await passTicks(60)
    let heal = partition('eu', 'us', 'asia')
    await Promise.all([untilFailing('eu', 'us'), untilFailing('asia', 'eu'), passTicks(400)])
    heal()
    await untilAllLinks('have reconnected', () => true)
    // The load ends during this partition, so that only the backlogs can make the retained messages equal.
    heal = partition('us', 'asia')
    await Promise.all([untilFailing('us', 'asia'), untilFailing('asia', 'us'), passTicks(300)])
    clearInterval(load)
    await Promise.all(pending)
    const retain = (name: Name, topic: string, payload: string) =>
      regions[names.indexOf(name)]?.client.publishAsync(topic, payload, { qos: 1, retain: true })
    await retain('us', 'fleet/state/split', 'us')
    await retain('asia', 'fleet/state/split', 'asia')
    heal()
    await untilAllLinks('are empty', ({ messages }) => messages === 0)

    const violations = () => regions.flatMap(({ received }) => deliveryViolations(publishers, received))
    // A timeout is ignored, because the assertion below lists the missing messages.
    await until('all messages arrive', () => violations().length === 0).catch(() => undefined)
    assert.deepEqual(violations().slice(0, 20), [])

    let retained: Record<string, string>[] = []
    await until('the retained messages are equal', async () => {
      retained = []
      for (const broker of Object.values(brokers).flat()) retained.push(await retainedOn(broker))
      return retained.every(one => isDeepStrictEqual(one, retained[0]))
    }).catch(() => undefined)
    const [first = {}] = retained
    assert.deepEqual(retained, new Array(6).fill(first))
    assert.match(first['fleet/state/split'] ?? '', /^(us|asia)$/)
    assert.ok(Object.keys(first).length > 10)

    for (const { name, received } of regions) {
      const own = received.filter(payload => payload.startsWith(`${name}/`))
      assert.equal(own.length, new Set(own).size, `a message came back to ${name}`)
    }
    for (const { from, to, traffic } of routes) {
      const origins = new Set(Array.from(traffic.matchAll(/fleet\/wanted\/([a-z]+)\/\d/g), match => match[1]))
      assert.deepEqual([...origins], [from], `the link from ${from} to ${to} relayed imported messages`)
      assert.ok(!traffic.includes('fleet/unsubscribed'), `${from} sent unsubscribed topics to ${to}`)
    }
    const count = publishers.reduce((sum, { acknowledged }) => sum + acknowledged.size, 0)
    const duplicates = regions.reduce((sum, { received }) => sum + received.length - count, 0)
    console.log(
      `      ${count} messages arrived in each region, ${duplicates} duplicates; ${Object.keys(first).length} retained topics`,
    )
  })
})
