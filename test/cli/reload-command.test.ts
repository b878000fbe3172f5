import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'
import { cleanEnvironment, grapevine, runCli } from './run-cli.ts'

describe('grapevine reload and SIGHUP', () => {
  let directory = ''
  let node: ChildProcess | undefined

  before(async () => void (directory = await mkdtemp(join(tmpdir(), 'grapevine-reload-'))))
  after(async () => {
    if (node?.exitCode === null) {
      node.kill('SIGKILL')
      await once(node, 'exit')
    }
    await rm(directory, { recursive: true })
  })

  it('make a running node reload its password file', async function () {
    this.timeout(60_000)
    const users = join(directory, 'users')
    const alice = `alice:${await hashPassword('secret', 1)}\n`
    await writeFile(users, alice)
    const [port = 0, adminPort = 0] = await freePorts(2)
    const flags = {
      'node.dataDir': join(directory, 'data'),
      'mqtt.host': '127.0.0.1',
      'mqtt.port': port,
      'admin.port': adminPort,
      'mesh.host': '127.0.0.1',
      'mesh.port': 0,
      'auth.passwordFile': users,
    }
    const options = Object.entries(flags).flatMap(([key, value]) => [`--${key}`, String(value)])
    node = spawn(process.execPath, [grapevine, 'start', ...options], {
      env: cleanEnvironment(),
      stdio: ['ignore', 'pipe', 'ignore'],
      detached: true, // without a controlling terminal, SIGHUP always means reload
    })
    assert.ok(node.stdout)
    for await (const line of createInterface(node.stdout)) if (line === 'ready') break
    const client = await RawClient.open(port, 5)
    await client.connect({ clientId: 'a', username: 'alice', password: Buffer.from('secret') })

    const reload = () => runCli(['reload', '--admin', `http://127.0.0.1:${adminPort}`])
    const fine = await reload()
    assert.match(fine.stdout, /reloaded its users, ACLs and certificates; 0 clients/)
    assert.match(fine.stderr, /configuration file is not reloaded/)

    await writeFile(users, 'nonsense\n')
    const { code, stderr } = await reload()
    assert.equal(code, 1)
    assert.match(stderr, /users line 1: expected <user name>/)
    await client.settle()

    await writeFile(users, `bob${alice.slice(5)}`)
    node.kill('SIGHUP')
    assert.equal((await client.closed())[0]?.cmd, 'disconnect')
    assert.equal(node.exitCode, null)
  })
})

describe('grapevine reload --all', () => {
  it('reloads the other nodes through the node at --admin, and that node last', async () => {
    const mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], store: 'shared' })
    const posted: string[] = []
    const gateway = createServer((incoming, outgoing) => {
      const { url = '', method } = incoming
      if (method === 'POST') posted.push(url)
      const forwarded = request(mesh.node(0).adminUrl + url, { method }, response =>
        response.pipe(outgoing.writeHead(response.statusCode ?? 500, response.headers)),
      )
      incoming.pipe(forwarded)
    })
    try {
      await once(gateway.listen(0, '127.0.0.1'), 'listening')
      const admin = `http://127.0.0.1:${(gateway.address() as AddressInfo).port}`
      const { code, stdout, stderr } = await runCli(['reload', '--all', '--admin', admin])
      assert.equal(code, 0, stderr)
      assert.match(stdout, /^node-0 reloaded .*\nnode-1 reloaded /)
      assert.deepEqual(posted, ['/nodes/node-1/api/v1/reload', '/api/v1/reload'])
    } finally {
      gateway.close()
      await mesh.close()
    }
  })
})
