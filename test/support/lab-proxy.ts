/**
 * A proxy into a `NetworkLab` host: `lab-proxy.ts <socket path> <port> …` listens on each Unix socket and forwards its
 * connections to that loopback port of the host. Exits when its standard input closes.
 */
import { connect, createServer } from 'node:net'

const pairs = process.argv.slice(2)
for (let i = 0; i + 1 < pairs.length; i += 2) {
  const port = Number(pairs[i + 1])
  const server = createServer({ allowHalfOpen: false }, outside => {
    const inside = connect(port, '127.0.0.1').setNoDelay()
    const end = (): void => {
      outside.destroy()
      inside.destroy()
    }
    for (const socket of [outside, inside]) socket.on('error', end).on('close', end)
    outside.pipe(inside)
    inside.pipe(outside)
  })
  server.listen(pairs[i], () => process.stdout.write(`open ${pairs[i] ?? ''}\n`))
}
process.stdin.resume().on('end', () => process.exit())
