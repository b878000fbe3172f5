import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import { RawClient } from '../support/raw-client.ts'

const random = new SeededRandom(20)
const LEVELS = ['a', 'b', 'c', 'dev', 'u1', 'u2', 'c1', 'c2', 'c/3', 'a b', 'é', '']
const PERMISSIONS = ['read ', 'write ', 'readwrite ', 'deny ', '']

function pick<T>(items: readonly T[]): T {
  return items[random.uint32() % items.length] as T
}

function levels(make: (isLast: boolean) => string): string {
  const count = 1 + (random.uint32() % 4)
  return Array.from({ length: count }, (_, index) => make(index === count - 1)).join('/') || 'a'
}

function filter(names: readonly string[]): string {
  const text = levels(isLast => {
    const chance = random.fraction()
    if (isLast && chance < 0.3) return '#'
    return chance < 0.5 ? '+' : pick([...LEVELS, ...names])
  })
  return random.fraction() < 0.1 ? `$${text.replace(/^[+#]/, 'dev')}` : text
}

function rule(keyword: string, names: readonly string[] = []): string {
  const topic = filter(names)
  const permission = pick(PERMISSIONS)
  return `${keyword} ${permission === '' && topic.includes(' ') ? 'readwrite ' : permission}${topic}`
}

interface Client {
  readonly clientId: string
  readonly username: string | undefined
}

/** Ordinary names and names that resemble ACL syntax. The last client has no user name. */
const clients: readonly Client[] = Array.from({ length: 70 }, (_, index) => ({
  clientId: ['c/3', 'c+4', '%u', '#'][index] ?? `c${index}`,
  username: index === 69 ? undefined : (['%c', 'u+1', 'x#', 'a b', 'é'][index - 2] ?? `u${index}`),
}))
const rules = [
  ...Array.from({ length: 5 }, () => rule('topic')),
  ...Array.from({ length: 8 }, () => rule('pattern', ['%c', '%u', 'x%c', '%u%c'])),
  ...clients.flatMap(({ username }) =>
    username === undefined
      ? []
      : [`user ${username}`, ...Array.from({ length: random.uint32() % 9 }, () => rule('topic'))],
  ),
  'user publisher',
  'topic #',
  'topic $dev/#',
  ...LEVELS.filter(level => level !== '').map(level => `topic readwrite $${level}/#`),
]
const topics = [
  ...new Set(
    Array.from({ length: 80 }, () => {
      const topic = levels(() => pick(LEVELS))
      return random.fraction() < 0.1 ? `$${topic}` : topic
    }).filter(topic => topic !== '$'),
  ),
]

/** Connects with the given client id and user name. All users have the same password. */
async function open(port: number, { clientId, username }: Client): Promise<RawClient> {
  const client = await RawClient.open(port, 5)
  const credentials = username === undefined ? {} : { username, password: Buffer.from('secret') }
  const { reasonCode } = await client.connect({ clientId, ...credentials })
  assert.equal(reasonCode, 0, `${username ?? 'nobody'} is let in`)
  return client
}

/** Returns the operations that a broker permits: `<client id> write <topic>` and `<client id> read <topic>`. */
async function decisionsOf(port: number): Promise<ReadonlySet<string>> {
  const decisions = new Set<string>()
  const everybody = await Promise.all(clients.map(client => open(port, client)))
  await Promise.all(
    everybody.map(async (client, index) => {
      const { clientId = '' } = clients[index] ?? {}
      for (let at = 0; at < topics.length; at += 20) {
        const batch = topics.slice(at, at + 20)
        for (const [offset, topic] of batch.entries())
          client.publish(topic, '', { qos: 1, messageId: offset + 1 })
        for (let left = batch.length; left > 0; left--) {
          const { messageId = 0, reasonCode = 0 } = await client.take('puback')
          if (reasonCode < 0x80) decisions.add(`${clientId} write ${batch[messageId - 1] ?? ''}`)
        }
      }
    }),
  )
  const filters = ['#', ...new Set(topics.filter(topic => topic.startsWith('$')))]
  const subscriptions = filters.map(topic => ({ topic, qos: 0 as const }))
  const publisher = await open(port, { clientId: 'publisher', username: 'publisher' })
  for (const client of everybody) await client.subscribe(subscriptions)
  for (const topic of topics) await publisher.publishThrough(topic, 'x', { qos: 1 })
  for (const [index, client] of everybody.entries()) {
    for (const packet of await client.drain()) {
      if (packet.cmd === 'publish') decisions.add(`${clients[index]?.clientId ?? ''} read ${packet.topic}`)
    }
  }
  await Promise.all([...everybody, publisher].map(client => client.disconnect()))
  return decisions
}

describe('Mosquitto password and ACL files', function () {
  this.timeout(60_000)
  let directory: string
  let mosquitto: Mosquitto
  let broker: TestBroker

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-access-'))
    const hash = await hashPassword('secret', 1)
    const passwords = [...clients.flatMap(({ username }) => username ?? []), 'publisher'].map(
      username => `${username}:${hash}`,
    )
    await writeFile(join(directory, 'passwords'), `${passwords.join('\n')}\n`)
    await writeFile(join(directory, 'acl'), `${rules.join('\n')}\n`)
    mosquitto = await Mosquitto.start([
      `password_file ${directory}/passwords`,
      `acl_file ${directory}/acl`,
      'max_queued_messages 100000',
      'set_tcp_nodelay true',
    ])
    broker = await startBroker({ passwords, acl: rules })
  })
  after(async () => {
    await broker.stop()
    await mosquitto.close()
    await rm(directory, { recursive: true })
  })

  it('grant the same publish and receive permissions as in Mosquitto', async () => {
    const [theirs, ours] = [await decisionsOf(mosquitto.port), await decisionsOf(broker.port)]
    const questions = clients.length * topics.length * 2
    assert.ok(
      theirs.size > questions / 10 && theirs.size < (questions * 9) / 10,
      `${theirs.size} are allowed`,
    )
    assert.deepEqual(
      [...theirs].filter(decision => !ours.has(decision)).slice(0, 20),
      [],
      'denied here alone',
    )
    assert.deepEqual(
      [...ours].filter(decision => !theirs.has(decision)).slice(0, 20),
      [],
      'allowed here alone',
    )
  })
})
