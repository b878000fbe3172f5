import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { until } from '../support/polling.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'

describe('a shared subscription with ACLs across two nodes', function () {
  this.timeout(30_000)
  let directory = ''
  let mesh: RealMesh

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-shared-rules-'))
    const hash = await hashPassword('secret', 1)
    await writeFile(join(directory, 'users'), ['may', 'not'].map(name => `${name}:${hash}\n`).join(''))
    await writeFile(join(directory, 'acl'), 'user may\ntopic #\nuser not\ntopic other\n')
    const auth = { passwordFile: join(directory, 'users'), aclFile: join(directory, 'acl') }
    mesh = await RealMesh.start({
      nodeIds: ['node-0', 'node-1'],
      store: 'shared',
      config: { auth: { ...auth, refuseUnreadable: false }, ...strictBarrier },
    })
  })
  after(async () => {
    await mesh.close()
    await rm(directory, { recursive: true })
  })

  it('delivers every QoS 1 message to the only member that may read it, whichever node the publisher is on', async () => {
    const login = (username: string) => ({ username, password: 'secret' })
    const received: string[] = []
    const here = await mesh.connect(0, 'here', login('may'))
    here.on('message', (_topic, payload) => received.push(String(payload)))
    const there = await mesh.connect(1, 'there', login('not'))
    there.on('message', () => assert.fail('it may not read that'))
    await here.subscribeAsync('$share/g/a', { qos: 1 })
    await there.subscribeAsync('$share/g/a', { qos: 1 })
    for (const index of [0, 1]) {
      const publisher = await mesh.connect(index, `publisher-${index}`, login('may'))
      for (let number = 0; number < 20; number++)
        await publisher.publishAsync('a', `${index} ${number}`, { qos: 1 })
    }
    await until(() => received.length >= 40)
    assert.equal(new Set(received).size, 40)
  })
})
