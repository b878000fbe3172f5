import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SignJWT } from 'jose'
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { createNode, parseConfig } from '../../src/grapevine.ts'
import type { ClientRule, GrapevineNode, NodeComponents, NodeConfigInput } from '../../src/grapevine.ts'
import { MemoryLogger } from '../listeners/support/components.ts'

describe('access control of an embedded node', () => {
  let directory: string
  let logger: MemoryLogger
  let node: GrapevineNode | undefined
  const clients: MqttClient[] = []

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-embedded-access-'))
    logger = new MemoryLogger()
  })
  afterEach(async () => {
    for (const client of clients.splice(0)) client.end(true)
    await node?.stop()
    node = undefined
    await rm(directory, { recursive: true })
  })

  async function start(auth: NodeConfigInput['auth'], components: NodeComponents = {}): Promise<void> {
    const free = { host: '127.0.0.1', port: 0 }
    const config = parseConfig({
      node: { dataDir: join(directory, 'data') },
      mqtt: free,
      mesh: free,
      admin: free,
      auth,
    })
    node = await createNode(config, { logger, ...components })
    await node.whenReady()
  }

  async function open(options: IClientOptions): Promise<MqttClient> {
    const url = node?.listeners[0] ?? ''
    const client = await mqtt.connectAsync(url, { protocolVersion: 5, reconnectPeriod: 0, ...options }, false)
    clients.push(client)
    return client
  }

  it('works with the authenticate hook as the only authentication source', async () => {
    await start({}, { access: { authenticate: ({ username }) => username === 'alice' || undefined } })
    await open({ username: 'alice' })
    await assert.rejects(open({ username: 'bob' }), { code: 0x87 })
    await assert.rejects(open({}), { code: 0x87 })
  })

  for (const [what, hasAclFile, expected] of [
    ['warns at the start that a login service restricts no topics', false, ['auth.unrestricted']],
    ['accepts an empty ACL file as the remedy for that', true, []],
  ] as const)
    it(what, async () => {
      const aclFile = join(directory, 'acl')
      await writeFile(aclFile, '')
      await start({ http: { url: 'http://127.0.0.1:1/' }, ...(hasAclFile && { aclFile }) })
      const events = logger.lines.map(({ fields }) => String(fields['event']))
      assert.deepEqual(
        events.filter(event => event.startsWith('auth.') && event !== 'auth.emqx-differs'),
        expected,
      )
    })

  it('refuses to start with neither an authentication source nor anonymous access', async () => {
    await assert.rejects(start({}), {
      code: 'CONFIG_INVALID',
      message: /auth\.anonymous: nobody could connect/,
    })
  })

  it('refuses a filter that an eq (literal match) rule denies, and stops delivering to a resumed session’s subscription with that filter', async () => {
    const everything: ClientRule = { permission: 'allow', action: 'all', topic: '#' }
    let acl = [everything]
    await start({}, { access: { authenticate: () => ({ acl }) } })
    const session = { clientId: 'c', clean: false, properties: { sessionExpiryInterval: 60 } }
    const first = await open(session)
    await first.subscribeAsync(['keys/+', 'keys/own'], { qos: 1 })
    await first.endAsync()
    acl = [{ permission: 'deny', action: 'subscribe', topic: 'eq keys/+' }, everything]
    const client = await open(session)
    for (const filter of ['keys/+', '$share/g/keys/+'])
      await assert.rejects(client.subscribeAsync(filter), /Not authorized/)
    const received = new Promise(resolve => client.once('message', resolve))
    for (const topic of ['keys/other', 'keys/own']) await client.publishAsync(topic, 'x', { qos: 1 })
    assert.equal(await received, 'keys/own')
  })

  it('does not log a rejected token that was sent as the user name', async () => {
    const secretFile = join(directory, 'secret')
    await writeFile(secretFile, 'the right secret')
    await start({ jwt: { secretFile, from: 'username' } })
    const token = await new SignJWT({ sub: 'a' })
      .setProtectedHeader({ alg: 'HS256' })
      .sign(Buffer.from('another'))
    for (const username of [token, `Bearer ${token}`])
      await assert.rejects(open({ username }), { code: 0x87 })
    const log = JSON.stringify(logger.lines)
    assert.match(log, /signed with another key/)
    assert.ok(!log.includes(token.split('.')[1] ?? ''), log)
  })
})
