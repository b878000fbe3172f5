import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer as createHttpServer } from 'node:http'
import { type AddressInfo, connect, createServer, type Server } from 'node:net'
import { join } from 'node:path'
import tls from 'node:tls'
import { generate } from 'mqtt-packet'
import { debianPrograms } from '../../scripts/deploy-tools.ts'
import { afterProxyHeader } from '../../src/listeners/behind-proxy.ts'
import type { SessionDetailsView } from '../../src/schemas/admin/sessions.ts'
import { Certificates } from '../listeners/support/certificates.ts'
import { describeBothEngines } from '../listeners/support/tls-engines.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { type Balancer, type NodePorts, startBalancer } from './passthrough-balancer.ts'

const PROGRAMS = ['haproxy', 'nginx'] as const
const ADDRESSES = Array.from({ length: 1000 }, (_, i) => `127.1.${Math.floor(i / 250)}.${1 + (i % 250)}`)
const secureContext = tls.createSecureContext({ ca: [] })

/** Connects without a TLS ticket, sends a CONNECT, and returns the first bytes of the response. */
async function visit({ port }: Balancer, localAddress: string, clientId = 'device'): Promise<Buffer> {
  const socket = connect({ host: '127.0.0.1', port, localAddress, noDelay: true })
  const secure = tls.connect({ socket, secureContext, rejectUnauthorized: false })
  secure.write(generate({ cmd: 'connect', clientId, clean: false }))
  const [response] = (await once(secure, 'data')) as [Buffer]
  secure.destroy()
  return response
}

/** Returns the index of the machine that each address reaches. */
async function placement(balancer: Balancer): Promise<number[]> {
  const responses: Buffer[] = []
  for (let at = 0; at < ADDRESSES.length; at += 50)
    responses.push(...(await Promise.all(ADDRESSES.slice(at, at + 50).map(from => visit(balancer, from)))))
  return responses.map(response => response.readUInt8())
}

function assertEven(placed: readonly number[], machines: readonly number[]): void {
  const counts = machines.map(machine => placed.filter(other => other === machine).length)
  const mean = placed.length / machines.length
  console.log(`      clients per machine: ${counts.join(', ')}`)
  for (const count of counts) assert.ok(Math.abs(count / mean - 1) <= 0.25)
}

describe('TLS passthrough with the configurations in deploy/balancers', function () {
  this.timeout(300_000)
  let root: string
  let certificates: Certificates
  let files: ReturnType<Certificates['make']>
  const cleanups: (() => unknown)[] = []

  before(function () {
    certificates = new Certificates()
    files = certificates.make('server')
    root = debianPrograms() ?? this.skip()
  })
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
  })
  after(() => certificates.remove())

  async function start(program: (typeof PROGRAMS)[number], nodes: readonly NodePorts[]): Promise<Balancer> {
    const balancer = await startBalancer(root, program, nodes)
    cleanups.push(() => balancer.stop())
    return balancer
  }

  /** Starts a TLS server that responds with `index`, and its health endpoint. */
  async function startMachine(index: number): Promise<NodePorts & { fail(): void }> {
    const keys = { cert: readFileSync(files.certFile), key: readFileSync(files.keyFile) }
    const secure = tls.createServer(keys, socket =>
      socket
        .on('error', () => {})
        .resume()
        .end(Buffer.of(index)),
    )
    const front = createServer(
      afterProxyHeader(['127.0.0.1'], { ended: { note: () => {} } }, socket =>
        secure.emit('connection', socket),
      ),
    )
    const health = createHttpServer((_request, response) => response.end())
    const listen = async (server: Server): Promise<number> => {
      await once(server.listen(0, '127.0.0.1'), 'listening')
      return (server.address() as AddressInfo).port
    }
    const fail = (): void => {
      front.close()
      health.close()
    }
    cleanups.push(fail)
    return { tls: await listen(front), admin: await listen(health), fail }
  }

  for (const program of PROGRAMS)
    it(`${program} keeps 1,000 clients on their machines, and moves only those of a failed one`, async () => {
      const machines = await Promise.all([0, 1, 2].map(startMachine))
      const first = await start(program, machines)
      const placed = await placement(first)
      assertEven(placed, [0, 1, 2])
      assert.deepEqual(await placement(first), placed)

      await first.stop()
      const second = await start(program, machines)
      assert.deepEqual(await placement(second), placed)

      machines[1]!.fail()
      if (program === 'haproxy') await second.untilLogged('mqtts/node-1 is DOWN')
      const afterFailure = await placement(second)
      assertEven(afterFailure, [0, 2])
      for (const [client, machine] of placed.entries())
        assert.equal(afterFailure[client] !== machine, machine === 1)
    })

  describeBothEngines('to a node with two workers', engine => {
    it('returns clients to their workers', async () => {
      const listener = { name: 'passthrough', host: '127.0.0.1', port: 0, proxyProtocol: ['127.0.0.1'] }
      const node = BrokerProcess.withFlags(join(certificates.dir, engine), {
        'node.workers': '2',
        'mqtt.listeners': JSON.stringify([{ ...listener, tls: { ...files, engine } }]),
      })
      cleanups.push(() => node.stop())
      await node.untilReady()
      const [, url = ''] = await node.listenerUrls()
      const ports = { tls: Number(new URL(url).port), admin: Number(new URL(node.adminUrl).port) }
      const addresses = ADDRESSES.slice(0, 60)
      for (const program of PROGRAMS) {
        const balancer = await start(program, [ports, ports, ports])
        for (const address of addresses) await visit(balancer, address, program + address)
        for (const address of addresses.toReversed()) {
          const connack = await visit(balancer, address, program + address)
          const { owner } = await node.ask<SessionDetailsView>(`/api/v1/sessions/${program}${address}`)
          assert.deepEqual([...connack], [0x20, 2, 1, 0])
          assert.ok(owner && owner.how !== 'moved')
        }
      }
      const metrics = await (await fetch(`${node.adminUrl}/metrics`)).text()
      assert.equal(metrics.match(/^grapevine_mqtt_sessions\{.*\} [1-9]/gm)?.length, 2)
    })
  })
})
