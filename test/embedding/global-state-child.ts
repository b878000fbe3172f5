/** Embeds a node, and prints the process-wide state before the import, with the node running, and after `tuneProcess`. */
import { EventEmitter } from 'node:events'
import { cachedDataVersionTag } from 'node:v8'
import { writeToStream } from 'mqtt-packet'
import { z } from 'zod'

function state(): object {
  return {
    // The tag is derived from V8's version and flags.
    v8Flags: cachedDataVersionTag(),
    cacheNumbers: writeToStream.cacheNumbers,
    zodConfig: Object.keys(z.config()),
    globals: [globalThis, Reflect, Math, Object.prototype].flatMap(object =>
      Object.getOwnPropertyNames(object),
    ),
    listeners: process.eventNames().map(name => [String(name), process.listenerCount(name)]),
    environment: Object.keys(process.env),
    limits: [Error.stackTraceLimit, EventEmitter.defaultMaxListeners, Buffer.poolSize],
  }
}

// zod installs its own defaults in two globals when any module of the process first uses it.
z.object({})
const before = state()
const { createNode, parseConfig } = await import('../../src/grapevine.ts')
const local = { host: '127.0.0.1', port: 0 }
const node = await createNode(
  parseConfig({
    node: { dataDir: process.argv[2] },
    auth: { anonymous: true },
    mqtt: { ...local, ws: local },
    admin: local,
    mesh: local,
  }),
)
await node.whenReady()
await node.subscribe('a', () => undefined)
await node.publish({ topic: 'a', payload: 'b', qos: 1 })
const embedded = state()
await node.stop()
const { tuneProcess } = await import('../../src/node/wiring/tune-process.ts')
tuneProcess()
const beforeListening = state()
const { nursery } = await import('../../src/listeners/nursery.ts')
nursery()
console.log(JSON.stringify({ before, embedded, beforeListening, tuned: state() }))
