import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFile, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Authority } from '../support/authority.ts'

const script = join(import.meta.dirname, '../../deploy/helm/grapevine/files/will-return.mjs')

describe("the script that tells the Helm chart's preStop hook whether to drain", function () {
  this.timeout(60_000)
  let serviceAccount: string
  let api: Server
  let reply: { status: number; body: object }
  let requests: string[]

  before(async () => {
    serviceAccount = await mkdtemp(join(tmpdir(), 'grapevine-service-account-'))
    const authority = new Authority(serviceAccount, 'cluster')
    const { certFile, keyFile } = authority.issue('/CN=kubernetes', { names: 'IP:127.0.0.1' })
    await copyFile(authority.caFile, join(serviceAccount, 'ca.crt'))
    await writeFile(join(serviceAccount, 'namespace'), 'iot')
    await writeFile(join(serviceAccount, 'token'), 'secret')
    api = createServer(
      { cert: await readFile(certFile), key: await readFile(keyFile) },
      (request, response) => {
        requests.push(`${request.url} ${request.headers.authorization}`)
        response.writeHead(reply.status).end(JSON.stringify(reply.body))
      },
    )
    await once(api.listen(0, '127.0.0.1'), 'listening')
  })
  beforeEach(() => {
    requests = []
  })
  after(async () => {
    api.close()
    await rm(serviceAccount, { recursive: true })
  })

  async function drains(pod: string): Promise<boolean> {
    const child = spawn(process.execPath, [script, pod, serviceAccount], {
      stdio: 'ignore',
      env: {
        KUBERNETES_SERVICE_HOST: '127.0.0.1',
        KUBERNETES_SERVICE_PORT: String((api.address() as AddressInfo).port),
      },
    })
    await once(child, 'exit')
    return child.exitCode !== 0
  }

  it('requests a drain only for the pods that a scale-in removes', async () => {
    reply = { status: 200, body: { spec: { replicas: 10 } } }
    assert.equal(await drains('mqtt-2-9'), false)
    assert.deepEqual(requests, ['/apis/apps/v1/namespaces/iot/statefulsets/mqtt-2/scale Bearer secret'])
    assert.equal(await drains('mqtt-2-10'), true)
  })

  it('requests a drain on a scale-in to zero', async () => {
    reply = { status: 200, body: { spec: {} } }
    assert.equal(await drains('mqtt-0'), true)
  })

  it('requests a drain if the Kubernetes API refuses the request', async () => {
    reply = { status: 403, body: { kind: 'Status', reason: 'Forbidden' } }
    assert.equal(await drains('mqtt-0'), true)
    assert.equal(requests.length, 1)
  })
})
