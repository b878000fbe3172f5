/** An echo listener that prints its URL. It runs as a separate process so that its file descriptors can be limited. */
import { listen } from '../../../src/listeners/listen.ts'
import type { ListenerOptions } from '../../../src/listeners/listener.ts'
import { testComponents } from './components.ts'

const options = JSON.parse(process.argv[2] ?? '{ "protocol": "mqtt" }') as ListenerOptions
const listener = await listen({ ...options, host: '127.0.0.1', port: 0 }, testComponents(), stream => {
  stream.listen({ onData: chunk => stream.write(chunk), onDrain: () => {}, onClose: () => {} })
})
process.stdout.write(`${listener.url}\n`)
process.stdin.resume().on('end', () => process.exit()) // exits with the test process
