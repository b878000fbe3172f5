import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json as readJson } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import mqtt from 'mqtt'
import { greeting } from '../../src/mqtt/bridges/link-protocol.ts'
import { LINK_PROPERTY } from '../../src/mqtt/wire/properties.ts'
import { allow, api, change, login, loginCode, PERSISTENT } from '../directory/support.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { polling } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import type { RawClient } from '../support/raw-client.ts'
import { addQueue, assertReceives, publish } from '../tenants/support.ts'

const { until } = polling({ timeoutMs: 120_000, intervalMs: 100 })

const SERVICE_MS = 50

type Fields = Readonly<Record<string, string>>

describe('HTTP authorization', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  const processes: BrokerProcess[] = []
  let requests: Fields[] = []
  let isDown = false

  /** Accepts every login, and denies the topics that contain `secret`. */
  const service = createServer((request, response) => {
    void Promise.all([readJson(request) as Promise<Fields>, delay(SERVICE_MS)]).then(([fields]) => {
      if (request.url === '/acl') requests.push(fields)
      response.writeHead(isDown && request.url === '/acl' ? 500 : 200)
      response.end(
        JSON.stringify({ result: fields['topic']?.includes('secret') === true ? 'deny' : 'allow' }),
      )
    })
  })

  function start(id: string, flags: Fields = {}): Promise<BrokerProcess> {
    const url = `http://127.0.0.1:${(service.address() as AddressInfo).port}`
    const node = BrokerProcess.withFlags(join(directory, id), {
      'node.id': id,
      'auth.anonymous': 'false',
      'auth.http.url': `${url}/login`,
      'auth.http.authorize.url': `${url}/acl`,
      ...flags,
    })
    processes.push(node)
    return node.untilReady()
  }

  function startCluster(cluster: string, flags: Fields): Promise<BrokerProcess[]> {
    const common = {
      'node.cluster': cluster,
      'node.workers': '2',
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
    }
    return Promise.all(['a', 'b', 'c'].map(id => start(`${cluster}-${id}`, { ...common, ...flags })))
  }

  const stopAll = () => Promise.all(processes.splice(0).map(node => node.stop('SIGKILL')))

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-authorization-'))
    etcd = await startPrivateEtcd()
    await once(service.listen(0, '127.0.0.1'), 'listening')
  })
  beforeEach(() => {
    requests = []
    isDown = false
  })
  after(async () => {
    service.close().closeAllConnections()
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  describe('on three nodes with workers and a tenant', () => {
    let a: BrokerProcess, b: BrokerProcess, c: BrokerProcess
    const granted = async (client: RawClient, filter: string) =>
      (await client.subscribe(filter, { qos: 1 })).granted[0]

    before(async () => {
      const flags = { ...strictBarrierFlags, 'auth.directory': 'true', 'auth.tenants': 'true' }
      ;[a, b, c] = (await startCluster('eu', flags)) as [BrokerProcess, BrokerProcess, BrokerProcess]
      await change(a, 'PUT', 'tenants/acme', {})
      const acl = [{ permission: 'deny', action: 'all', topic: 'local' }, allow('#'), allow('$queue/#')]
      for (const role of ['authenticated', 'acme:authenticated'])
        await change(a, 'PUT', `roles/${role}`, { acl })
    })
    after(stopAll)

    it('decides messages, subscriptions and wills by their full names, together with the roles', async () => {
      const [reader, member] = [await login(b, 'acme:reader'), await login(c, 'acme:member')]
      assert.deepEqual([await granted(reader, 't/#'), await granted(reader, 'secret/#')], [1, 0x87])
      assert.deepEqual(
        [await granted(member, '$share/g/t/will'), await granted(member, '$share/g/secret')],
        [1, 0x87],
      )
      const loginWithWill = (topic: string) =>
        login(a, 'acme:device', { clientId: topic, will: { topic, payload: 'gone', qos: 1 } })
      await assert.rejects(loginWithWill('t/secret'), /135/)
      await (await loginWithWill('t/will')).drop()
      const device = await login(a, 'acme:device', { clientId: 'd' })
      for (const [topic, code] of [
        ['t/secret', 0x87],
        ['local', 0x87],
        ['t/open', 0],
      ] as const)
        assert.equal(await publish(device, topic, 'x'), code)
      assert.deepEqual(
        requests.findLast(({ clientid }) => clientid === '$tenant/acme/d'),
        {
          clientid: '$tenant/acme/d',
          username: 'acme:device',
          peerhost: '127.0.0.1',
          action: 'publish',
          topic: '$tenant/acme/t/open',
          qos: '1',
          retain: 'false',
        },
      )
      await assertReceives(reader, ['t/open=x', 't/will=gone'])
      await assertReceives(member, ['t/will=gone'])
    })

    it('decides access to queues and streams', async () => {
      for (const name of ['acme:jobs', 'acme:secret']) await addQueue(a, name)
      const [producer, consumer] = [await login(a, 'acme:producer'), await login(b, 'acme:consumer')]
      await until(async () => (await granted(consumer, '$queue/jobs')) === 1)
      for (const filter of ['$queue/secret', '$queue/secret/#', '$stream/secret'])
        assert.equal(await granted(consumer, filter), 0x87)
      assert.equal(
        requests.findLast(({ username }) => username === 'acme:consumer')?.['topic'],
        '$queue/acme:secret',
      )
      assert.equal(await publish(producer, '$queue/secret/a', 'x'), 0x87)
      assert.equal(await publish(producer, '$queue/jobs/a', 'x'), 0)
      await assertReceives(consumer, ['a=x'])
    })

    it('decides the messages of an inbound cluster link', async () => {
      const definition = { type: 'link', urls: [`mqtt://127.0.0.1:${a.mqttPort}`], filters: ['none'] }
      const link = { ...definition, name: 'us', username: 'eu', acceptUser: 'us' }
      assert.equal((await api(a, 'PUT', 'connectors/us', { definition: link })).status, 200)
      const asLink = { properties: { userProperties: { [LINK_PROPERTY]: greeting('us', 'eu') } } }
      await until(async () => (await loginCode(a, 'us', asLink)) === 0)
      const client = await login(a, 'us', asLink)
      assert.deepEqual([await publish(client, 'secret', 'x'), await publish(client, 'open', 'x')], [0x87, 0])
    })

    it('skips a superuser of the directory, until it is demoted', async () => {
      await change(a, 'PUT', 'users/acme:admin', { superuser: true })
      const admin = await login(b, 'acme:admin')
      assert.equal(await publish(admin, 'secret', 'x'), 0)
      await change(a, 'PUT', 'users/acme:admin', { superuser: false })
      assert.equal(await publish(admin, 'secret', 'x'), 0x87)
    })

    it('delivers the message of a client that has left before the answer', async () => {
      const reader = await login(b, 'acme:reader')
      await granted(reader, 'brief')
      const device = await login(a, 'acme:brief')
      device.publish('brief', 'x')
      await device.disconnect()
      await assertReceives(reader, ['brief=x'])
    })

    it('delivers the message of an MQTT 3 client that retries until the service is back', async () => {
      const reader = await login(b, 'acme:reader')
      await granted(reader, 'retried')
      isDown = true
      const options = { username: 'acme:old', password: 'x', clientId: 'old', clean: false }
      const device = await mqtt.connectAsync(`mqtt://127.0.0.1:${c.mqttPort}`, options)
      device.once('close', () => (isDown = false))
      await device.publishAsync('retried', 'x', { qos: 1 }).finally(() => device.endAsync(true))
      assert.equal(requests.filter(({ username }) => username === 'acme:old').length, 2)
      await assertReceives(reader, ['retried=x'])
    })
  })

  describe('without a directory', () => {
    afterEach(stopAll)

    it('keeps a user from resuming the session and subscriptions of another', async () => {
      const node = await start('binding')
      await (await login(node, 'ann', PERSISTENT)).disconnect()
      assert.equal(await loginCode(node, 'bob', { ...PERSISTENT, clientId: 'ann' }), 0x85)
    })
  })
})
