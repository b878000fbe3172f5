import assert from 'node:assert/strict'
import { once } from 'node:events'
import { copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Authority } from '../support/authority.ts'
import { RealMesh } from '../support/real-mesh.ts'

describe('auth.caFile of the webhooks', () => {
  let directory: string
  let caFile: string
  let trusted: Authority
  let other: Authority
  let server: Server
  let mesh: RealMesh

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-webhook-ca-'))
    caFile = join(directory, 'ca.pem')
    trusted = new Authority(directory, 'trusted')
    other = new Authority(directory, 'other')
    const { cert, key } = trusted.issue('/CN=receiver', { names: 'IP:127.0.0.1' })
    server = createServer({ cert, key }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    await copyFile(trusted.caFile, caFile)
    const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}/`
    const webhooks = [{ name: 'crm', url, secret: 'a secret for this test', events: ['client.connected'] }]
    const config = { webhooks, auth: { anonymous: true, caFile } }
    mesh = await RealMesh.start({ nodeIds: ['node-0'], store: 'shared', config })
  })

  after(async () => {
    await mesh?.close()
    server?.closeAllConnections()
    server?.close()
    await rm(directory, { recursive: true, force: true })
  })

  async function reloadWith({ caFile: source }: Authority): Promise<void> {
    await copyFile(source, caFile)
    await mesh.node(0).reload()
  }

  /** Resolves with the client ids of the next request, or with `refused` if the node rejects the server's certificate first. */
  async function nextAttempt(beforeResponse?: () => Promise<void>): Promise<string> {
    const done = new AbortController()
    const [request, response] = (await Promise.race([
      once(server, 'request', done),
      once(server, 'tlsClientError', done).then(() => []),
    ]).finally(() => done.abort())) as [IncomingMessage?, ServerResponse?]
    if (request === undefined) return 'refused'
    const { events } = JSON.parse(await text(request)) as { events: { clientId: string }[] }
    await beforeResponse?.()
    response?.end()
    return events.map(({ clientId }) => clientId).join()
  }

  async function attemptFor(clientId: string, beforeResponse?: () => Promise<void>): Promise<string> {
    const [attempt] = await Promise.all([nextAttempt(beforeResponse), mesh.connect(0, clientId)])
    return attempt
  }

  it('is read again by a reload: a removed CA is no longer trusted, even on an open connection, and a new one is', async () => {
    assert.equal(await attemptFor('first'), 'first')
    await reloadWith(other)
    assert.equal(await attemptFor('second'), 'refused')
    await reloadWith(trusted)
    assert.equal(await nextAttempt(), 'second')
  })

  it('can change during a request without the events being sent twice', async () => {
    const changeTwice = (): Promise<void> => reloadWith(other).then(() => reloadWith(trusted))
    assert.equal(await attemptFor('third', changeTwice), 'third')
    assert.equal(await attemptFor('fourth'), 'fourth')
  })

  it('stays in effect if the new file is invalid, which fails the reload', async () => {
    await writeFile(caFile, 'not a certificate')
    await assert.rejects(mesh.node(0).reload(), { code: 'AUTH_FILE_INVALID' })
    assert.equal(await attemptFor('fifth'), 'fifth')
  })
})
