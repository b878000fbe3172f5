import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { Worker } from 'node:worker_threads'
import type { TlsOptions } from '../../../src/listeners/listener.ts'
import { ADDON_PATH, loadAddon, openAddon, type Addon } from '../../../src/listeners/native/addon.ts'
import { createContext } from '../../../src/listeners/native/context.ts'
import { readTlsFiles } from '../../../src/listeners/tls-files.ts'
import { Certificates } from '../support/certificates.ts'
import { testComponents } from '../support/components.ts'
import { describeNative } from '../support/tls-engines.ts'
import { clientHello, closed, echoes, tcpClient, tlsClient } from './echo-listener.ts'

const ECHO_PROGRAM = join(import.meta.dirname, '../support/small-process.ts')
const ELF_MACHINE_AT = 18

describeNative('The TLS addon', function () {
  this.timeout(60_000)
  let certificates: Certificates
  let tls: TlsOptions
  let options: string
  before(() => {
    certificates = new Certificates()
    tls = certificates.make('server')
    options = JSON.stringify({ protocol: 'mqtts', tls })
  })
  after(() => certificates.remove())

  const portOf = async (output: Readable): Promise<number> =>
    Number(new URL(String(await once(output, 'data'))).port)

  async function startProcess(filesMax: number) {
    const words = ['-c', `ulimit -n ${filesMax}; exec "$@"`, 'sh', process.execPath, ECHO_PROGRAM, options]
    const child = spawn('sh', words, { stdio: ['pipe', 'pipe', 'inherit'] })
    const stop = async (): Promise<void> => {
      child.stdin.end()
      assert.deepEqual(await once(child, 'exit'), [0, null])
    }
    return { pid: child.pid!, port: await portOf(child.stdout), stop }
  }

  it('is refused with a reason if it is missing, or built for another platform, Node.js or version', () => {
    const binary = readFileSync(ADDON_PATH, 'latin1')
    const refusal = (name: string, contents?: string): string => {
      const path = join(certificates.dir, `${name}.node`)
      if (contents !== undefined) writeFileSync(path, contents, 'latin1')
      const addon = openAddon(path)
      return typeof addon === 'string' ? addon : 'loaded'
    }
    assert.match(refusal('missing'), /does not exist/)
    assert.match(refusal('text', 'not a library'), /cannot be loaded/)
    assert.match(
      refusal('sparc', `${binary.slice(0, ELF_MACHINE_AT)}\x2b${binary.slice(ELF_MACHINE_AT + 1)}`),
      /cannot be loaded/,
    )
    assert.match(
      refusal('symbol', binary.replaceAll('X509_verify_cert', 'X509_verify_none')),
      /X509_verify_none/,
    )
    assert.match(
      refusal('version', binary.replaceAll('INTERFACE_VERSION', 'INTERFACE_UNKNOWN')),
      /another version/,
    )
  })

  it('turns a panic into an exception', async () => {
    const context = createContext(loadAddon() as Addon, await readTlsFiles(tls, testComponents()), false)
    assert.throws(() => context.setTicketKeys(Buffer.alloc(1)))
  })

  it('leaves the reserved descriptors free, and recovers once clients close', async () => {
    const { pid, port, stop } = await startProcess(80)
    const clients = [tlsClient({ port })]
    while (await echoes(clients.at(-1)!)) clients.push(tlsClient({ port }))
    assert.ok(await echoes(clients[0]!))
    const open = readdirSync(`/proc/${pid}/fd`).map(Number)
    assert.equal(Math.max(...open.filter(fd => fd < 80)), 69) // higher ones can only be inherited
    for (const client of clients) await closed(client.end())
    assert.ok(await echoes(tlsClient({ port })))
    await stop()
  })

  it('lets the process exit during handshakes', async () => {
    const { port, stop } = await startProcess(1024)
    const hello = await clientHello()
    const clients = Array.from({ length: 300 }, () => tcpClient(port).resume())
    assert.ok(await echoes(tlsClient({ port })))
    for (const client of clients) client.write(hello)
    await stop()
  })

  it('closes the connections of a worker thread that is terminated', async () => {
    const worker = new Worker(ECHO_PROGRAM, { argv: [options], stdin: true, stdout: true })
    const port = await portOf(worker.stdout)
    const handshaking = tcpClient(port)
    const established = tlsClient({ port })
    assert.ok(await echoes(established))
    await worker.terminate()
    await Promise.all([closed(handshaking), closed(established)])
  })
})
