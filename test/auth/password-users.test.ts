import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { LoginQueue } from '../../src/auth/login-queue.ts'
import { hashPassword, parsePasswordHash, type PasswordHash } from '../../src/auth/password-hash.ts'
import { passwordUsers } from '../../src/auth/password-users.ts'
import type { Verdict } from '../../core/ports/access-policy.ts'
import { PasswordVerifier } from '../../src/auth/password-verifier.ts'

describe('passwordUsers', () => {
  let users: ReturnType<typeof passwordUsers>

  before(async () => {
    const hash = parsePasswordHash(await hashPassword('secret', 1)) as PasswordHash
    users = passwordUsers(new Map([['alice', hash]]), new PasswordVerifier(new SeededRandom(1)))
  })

  /** Returns the verdict, and whether it was synchronous, which means that no hash was computed. */
  async function ask(username?: string, password?: string): Promise<readonly [Verdict['type'], boolean]> {
    let isInTurn = true
    const answer = new Promise<readonly [Verdict['type'], boolean]>(resolve => {
      users.check(
        {
          clientId: 'c',
          username,
          password: password === undefined ? undefined : Buffer.from(password),
          remote: '127.0.0.1:1',
          isAbandoned: false,
        },
        ({ type }) => resolve([type, isInTurn]),
      )
    })
    isInTurn = false
    return answer
  }

  it('hashes a correct password once, asynchronously, and a wrong one every time', async () => {
    assert.deepEqual(await ask('alice', 'wrong'), ['refused', false])
    assert.deepEqual(await ask('alice', 'secret'), ['allowed', false])
    assert.deepEqual(await ask('alice', 'secret'), ['allowed', true])
    assert.deepEqual(await ask('alice', 'wrong'), ['refused', false])
  })

  it('computes a hash before returning "unknown" for an unknown user, but none if there is no password', async () => {
    assert.deepEqual(await ask('bob', 'secret'), ['unknown', false])
    assert.deepEqual(await ask('__proto__', 'secret'), ['unknown', false])
    assert.deepEqual(await ask(), ['unknown', true])
    assert.deepEqual(await ask('alice'), ['refused', true])
  })
})

describe('LoginQueue', () => {
  it('limits concurrency, serves addresses round-robin, skips abandoned jobs and refuses jobs when full', async () => {
    const queue = new LoginQueue(1, 5)
    const order: string[] = []
    const ends: (() => void)[] = []
    const add = (address: string, name: string, isAbandoned = false): boolean =>
      queue.add({ remote: `${address}:1883`, isAbandoned }, () => {
        order.push(name)
        return new Promise(resolve => ends.push(resolve))
      })
    for (const name of ['a1', 'a2', 'a3']) assert.ok(add('a', name))
    assert.ok(add('b', 'b1', true))
    assert.ok(add('b', 'b2'))
    assert.ok(add('c', 'c1'))
    assert.equal(add('c', 'c2'), false)
    assert.deepEqual(order, ['a1'])
    while (ends.length > 0) {
      ends.pop()?.()
      await new Promise(setImmediate)
    }
    assert.deepEqual(order, ['a1', 'a2', 'c1', 'a3', 'b2'])
  })
})
