import assert from 'node:assert/strict'
import { once } from 'node:events'
import { closeSync, fstatSync, openSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { loadDescriptorPassing, type DescriptorPassing } from '../../src/system/descriptor-passing.ts'
import { handleOf } from '../../src/system/socket-internals.ts'

describe('Descriptor passing', () => {
  let passing: DescriptorPassing
  let sender: Socket
  let receiver: Socket
  let descriptors: number[]

  beforeEach(async function () {
    if (process.platform !== 'linux') this.skip()
    passing = loadDescriptorPassing() ?? assert.fail('FFI is unavailable')
    const address = `\0descriptor-passing-${process.pid}`
    const server = createServer({ pauseOnConnect: true }).listen(address)
    sender = connect(address)
    ;[receiver] = (await once(server, 'connection')) as [Socket]
    server.close()
    descriptors = [import.meta.filename, import.meta.dirname, process.execPath].map(path =>
      openSync(path, 'r'),
    )
  })

  afterEach(() => {
    sender.destroy()
    receiver.destroy()
    for (const fd of descriptors) closeSync(fd)
  })

  const filesOf = (list: readonly number[]): number[] => list.map(fd => fstatSync(fd).ino)

  it('delivers each batch separately and in order, and nothing afterwards', () => {
    const batches = [descriptors.slice(0, 2), descriptors.slice(2)]
    for (const batch of batches) assert.equal(passing.send(handleOf(sender)!.fd, batch), true)
    for (const batch of [...batches, []]) {
      const received = passing.receive(handleOf(receiver)!.fd)
      descriptors.push(...received)
      assert.deepEqual(filesOf(received), filesOf(batch))
    }
  })

  it('reports that the other end has closed', () => {
    receiver.destroy()
    assert.equal(passing.send(handleOf(sender)!.fd, descriptors), false)
  })
})
