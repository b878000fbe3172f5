import assert from 'node:assert/strict'
import { hookCredentials, HookRules, type AccessHooks } from '../../src/auth/access-hooks.ts'
import type { Verdict } from '../../core/ports/access-policy.ts'
import type { PeerCertificate } from '../../core/ports/byte-stream.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'
import { RawClient } from '../support/raw-client.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { verdictOn } from './verdict-on.ts'
import { RECEIVE } from '../../src/auth/rule-source.ts'

type Authenticate = NonNullable<AccessHooks['authenticate']>

const certificate: PeerCertificate = {
  fault: undefined,
  commonName: 'lamp',
  alternativeName: undefined,
  fingerprint: 'ab',
  raw: Buffer.alloc(0),
}

describe('hookCredentials', () => {
  function judge(authenticate: Authenticate, shown = certificate): Promise<Verdict> {
    return verdictOn(hookCredentials(authenticate), { username: 'u', certificate: shown })
  }

  it("maps the hook's true, false and undefined to allowed, refused and unknown", async () => {
    assert.equal((await judge(() => true)).type, 'allowed')
    assert.equal((await judge(async () => false)).type, 'refused')
    assert.equal((await judge(() => undefined)).type, 'unknown')
  })

  it('refuses the client when the hook throws or returns an invalid grant', async () => {
    const failing = (): never => {
      throw new Error('no database')
    }
    const acl = [{ permission: 'allow', action: 'publish', topic: 'a/#/b' }] as const
    for (const [authenticate, reason] of [
      [failing, /no database/],
      [() => ({ acl }), /has a topic that/],
      [() => ({ expiresAt: new Date(NaN) }), /time of expiry/],
    ] as const) {
      const verdict = await judge(authenticate)
      assert.equal(verdict.type, 'refused')
      assert.match(verdict.detail, reason)
    }
  })

  it('refuses the client when the hook returns a value of an unsupported type', async () => {
    for (const answer of [0, '', 'false', null, [], new Error('no'), { username: 7 }])
      assert.equal((await judge(() => answer as never)).type, 'refused', JSON.stringify(answer))
  })

  it('applies the user name and expiry that the hook returns', async () => {
    const expiresAt = new Date('2030-01-01')
    const verdict = await judge(client => ({ username: client.certificate?.commonName ?? '', expiresAt }))
    assert.equal(verdict.type, 'allowed')
    assert.equal(verdict.username, 'lamp')
    assert.equal(verdict.grant?.expiresAtMs, expiresAt.getTime())
  })

  it('hides an invalid certificate from the hook', async () => {
    const hasOne: Authenticate = client => client.certificate !== undefined
    assert.equal((await judge(hasOne)).type, 'allowed')
    assert.equal((await judge(hasOne, { ...certificate, fault: 'was revoked' })).type, 'refused')
  })
})

describe('HookRules', () => {
  it('denies access when the hook throws, is async or returns a number', () => {
    const hooks = [
      () => assert.fail('no database'),
      async () => false,
      () => Promise.reject(new Error('no')),
      () => 0,
    ]
    for (const hook of hooks) {
      const rules = new HookRules(hook as never, silentLogger)
      assert.equal(rules.judge({ clientId: 'c', username: 'u' }, RECEIVE, 't'), false)
    }
  })
})

describe('a program that embeds the broker', () => {
  let broker: TestBroker
  after(() => broker.stop())

  it('authenticates and authorizes clients with its hooks', async () => {
    broker = await startBroker({
      anonymous: false,
      access: {
        authenticate: async ({ username, clientId }) =>
          username === 'program' && {
            username: clientId,
            acl: [{ permission: 'allow', action: 'publish', topic: 'own/${username}' }],
          },
        authorize: (_client, access, topic) => (access === 'write' && topic === 'own/b' ? false : undefined),
      },
    })
    const open = async (
      clientId: string,
      username: string,
    ): Promise<readonly [RawClient, number | undefined]> => {
      const client = await RawClient.open(broker.port, 5)
      const { reasonCode } = await client.connect({ clientId, username, password: Buffer.from('x') })
      return [client, reasonCode]
    }
    assert.equal((await open('a', 'stranger'))[1], 0x87)
    const answers = []
    for (const clientId of ['a', 'b']) {
      const [client] = await open(clientId, 'program')
      for (const topic of ['own/a', 'own/b']) {
        client.publish(topic, 'x', { qos: 1, messageId: 1 })
        answers.push(`${clientId} ${topic} ${(await client.take('puback')).reasonCode ?? 0}`)
      }
      await client.disconnect()
    }
    assert.deepEqual(answers, ['a own/a 0', 'a own/b 135', 'b own/a 135', 'b own/b 135'])
  })
})
