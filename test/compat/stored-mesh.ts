/**
 * A `grapevine dev` data directory with sessions, unfinished QoS 2 exchanges, retained messages and an outbox, none of
 * which expire. Its `expected.json` lists what clients must find when a later version opens it.
 */
import { readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { BrokerProcess } from '../support/broker-process.ts'
import { expectedFile, never, resume, type Expected, type ExpectedMessage } from './expected-data.ts'

const receivedId = 77

/** The flags used to write and open the directory. */
const flags = [
  '--port',
  '0',
  '--admin-port',
  '0',
  '--sessions.expiryIntervalMax',
  String(never),
  '--routing.subackBarrier',
  'all',
]

export function startStoredMesh(directory: string, nodes: number): BrokerProcess {
  return BrokerProcess.dev([...flags, '--data-dir', directory, '--nodes', String(nodes)])
}

const properties = {
  contentType: 'text/plain',
  responseTopic: 'answers/here',
  correlationData: Buffer.from('seven'),
  payloadFormatIndicator: true,
  userProperties: { colour: ['red', 'blue'], language: 'grün' },
}
const shownProperties = { ...properties, correlationData: 'seven' }

/** Writes the fixture with the software of this tree. */
export async function writeStoredMesh(directory: string): Promise<void> {
  await withMesh(directory, 2, async ([here = 0, there = 0]) => {
    const subscribe = async (port: number, clientId: string, filter: string, version?: 4 | 5) => {
      const { client } = await resume(port, clientId, version)
      const identified = clientId === 'reader' ? { properties: { subscriptionIdentifier: 7 } } : {}
      await client.subscribe(filter, { qos: 2, ...identified })
      await client.drop()
    }
    await subscribe(here, 'reader', 'queue/#')
    await subscribe(here, 'old-reader', 'queue/#', 4)
    await subscribe(here, 'member', '$share/group/shared/#')
    await subscribe(here, 'halfway', 'halfway')
    await subscribe(there, 'away', 'away/#')
    const { client } = await resume(here, 'publisher')
    await client.publishThrough('retained/plain', 'kept', { qos: 1, retain: true })
    await client.publishThrough('retained/rich', 'kept with all it had', { qos: 2, retain: true, properties })
    await client.publishThrough('retained/large', 'x'.repeat(3000), { qos: 1, retain: true })
    await client.publishThrough('retained/deleted', 'not to come back', { qos: 1, retain: true })
    await client.publishThrough('retained/deleted', '', { qos: 1, retain: true })
    await client.drop()
  })
  let found = { releasedId: 0, sentId: 0, outboxMessages: 0 }
  await withMesh(directory, 1, async ([port = 0], [adminUrl = '']) => {
    const { client: publisher } = await resume(port, 'publisher')
    const publish = (topic: string, payload: string, qos: 1 | 2, more: object = {}): Promise<void> =>
      publisher.publishThrough(topic, payload, { qos, ...more })
    await publish('queue/1', 'first', 1)
    await publish('queue/2', 'second', 2, { properties })
    await publish('queue/1', 'third', 1, { properties })
    await publish('shared/1', 'for one of the group', 1)
    await publish('away/1', 'one', 1, { properties })
    await publish('away/2', 'two', 2)
    await publish('away/1', 'three', 1)

    const { client: reader } = await resume(port, 'halfway')
    await publish('halfway', 'had', 2)
    const { messageId: releasedId = 0 } = await reader.expect('publish')
    reader.send({ cmd: 'pubrec', messageId: releasedId })
    await reader.expect('pubrel')
    await publish('halfway', 'sent', 2)
    const { messageId: sentId = 0 } = await reader.expect('publish')
    await reader.drop()

    publisher.publish('queue/2', 'fourth', { qos: 2, messageId: receivedId })
    await publisher.take('pubrec')
    await publisher.drop()
    found = { releasedId, sentId, outboxMessages: await outboxMessages(adminUrl) }
  })
  await removeLogs(directory)
  await writeFile(join(directory, expectedFile), `${JSON.stringify(expected(found), null, 2)}\n`)
}

function expected(found: {
  readonly releasedId: number
  readonly sentId: number
  readonly outboxMessages: number
}): Expected {
  const { outboxMessages, ...halfway } = found
  const message = (topic: string, payload: string, qos: number, more: object = {}): ExpectedMessage => ({
    topic,
    payload,
    qos,
    retain: false,
    properties: more,
  })
  const retained = (topic: string, payload: string, qos: number, more: object = {}): ExpectedMessage => ({
    ...message(`retained/${topic}`, payload, qos, more),
    retain: true,
  })
  const queued = (more: object, withProperties: object): ExpectedMessage[] => [
    message('queue/1', 'first', 1, more),
    message('queue/2', 'second', 2, { ...withProperties, ...more }),
    message('queue/1', 'third', 1, { ...withProperties, ...more }),
    message('queue/2', 'fourth', 2, more),
  ]
  return {
    queued: queued({ subscriptionIdentifier: 7 }, shownProperties),
    queuedOld: queued({}, {}),
    shared: [message('shared/1', 'for one of the group', 1)],
    halfway: { ...halfway, sent: message('halfway', 'sent', 2) },
    receivedId,
    away: [
      message('away/1', 'one', 1, shownProperties),
      message('away/2', 'two', 2),
      message('away/1', 'three', 1),
    ],
    outboxMessages,
    retained: [
      retained('large', 'x'.repeat(3000), 1),
      retained('plain', 'kept', 1),
      retained('rich', 'kept with all it had', 2, shownProperties),
    ],
  }
}

/** Runs `grapevine dev` on the directory while `use` runs, and passes `use` the MQTT ports and admin URLs. */
export async function withMesh(
  directory: string,
  nodes: number,
  use: (ports: readonly number[], adminUrls: readonly string[]) => Promise<void>,
): Promise<void> {
  const mesh = startStoredMesh(directory, nodes)
  try {
    const announced = (await mesh.untilReady()).announced
    await use(
      announced.map(({ mqttPort }) => mqttPort),
      announced.map(({ adminUrl }) => adminUrl),
    )
  } finally {
    mesh.signal('SIGTERM')
    await mesh.exited
  }
}

export async function outboxMessages(adminUrl: string): Promise<number> {
  const metrics = await (await fetch(`${adminUrl}/metrics`)).text()
  return Number(/^grapevine_forward_outbox_messages (\d+)$/m.exec(metrics)?.[1])
}

/** Removes LevelDB's lock files and debug logs, which a fixture does not need. */
export async function removeLogs(directory: string): Promise<void> {
  for (const name of await readdir(directory, { recursive: true }))
    if (/(^|\/)(LOG|LOG\.old|LOCK)$/.test(name)) await rm(join(directory, name))
}
