import { createServer, type Socket } from 'node:net'

// A stub server that answers CONNECT and SUBSCRIBE with constants and then copies bytes from `bench-pub-N` to
// `bench-sub-N` without parsing them. It shows the load generator's maximum rate and the memory of a bare socket. A
// publisher is paused while its subscriber's socket is full.

const connackPacket = Buffer.from([0x20, 2, 0, 0])
const subackPacket = Buffer.from([0x90, 3, 0, 1, 0])
const subscribers = new Map<string, Socket>()

const server = createServer({ noDelay: true }, socket => {
  let target: Socket | undefined
  let clientId: string | undefined
  socket.on('data', (chunk: Buffer) => {
    if (target !== undefined) {
      if (!target.write(chunk)) socket.pause()
      return
    }
    if (clientId === undefined) {
      clientId = chunk.subarray(chunk.indexOf('bench-')).toString('latin1')
      const subscriber = subscribers.get(clientId.replace('-pub-', '-sub-'))
      if (clientId.startsWith('bench-pub-') && subscriber !== undefined) {
        target = subscriber
        subscriber.on('drain', () => socket.resume())
      } else if (clientId.startsWith('bench-sub-')) {
        subscribers.set(clientId, socket)
      }
      socket.write(connackPacket)
    } else if (chunk[0] === 0x82) {
      socket.write(subackPacket)
    } else if (chunk[0] === 0xe0) {
      socket.end()
    }
  })
  socket.on('error', () => socket.destroy())
})
server.listen({ port: Number(process.argv[2]), host: '127.0.0.1', backlog: 8192 }, () => {
  process.stdout.write('ready\n')
})
