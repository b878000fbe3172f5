/** Usage: plain-text-probe.ts HOST PORT. Prints the unencrypted protocols to which the port responds, one per line. */
import { connect } from 'node:net'

const SILENCE_MS = 2000
const [host = '', port] = process.argv.slice(2)

const PROBES: readonly (readonly [name: string, request: string, isAccepted: (reply: string) => boolean])[] =
  [
    ['MQTT', '\x10\x0d\0\x04MQTT\x04\x02\0\0\0\x01p', reply => reply.startsWith('\x20\x02')],
    // A TLS server may explain the mistake with status 400 or 426.
    ['HTTP', 'GET /health HTTP/1.0\r\n\r\n', reply => /^HTTP\/1\.. (?!400|426)/.test(reply)],
    [
      'gRPC',
      'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0',
      reply => reply.startsWith('\0') && reply[3] === '\x04',
    ],
    [
      'libp2p',
      '\x13/multistream/1.0.0\n\x11/plaintext/2.0.0\n\x0d/yamux/1.0.0\n',
      reply => /plaintext|yamux/.test(reply),
    ],
  ]

for (const [name, request, isAccepted] of PROBES) {
  let reply = ''
  const socket = connect(Number(port), host, () => {
    // Only a failure to connect ends the program.
    socket.on('error', () => undefined)
    socket.setTimeout(SILENCE_MS, () => socket.destroy())
    socket.write(request, 'latin1')
  })
  socket.on('data', (bytes: Buffer) => (reply += bytes.toString('latin1')))
  socket.on('close', () => {
    if (isAccepted(reply)) console.log(name)
  })
}
