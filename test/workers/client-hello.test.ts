import assert from 'node:assert/strict'
import { findSessionTicket } from '../../src/workers/client-hello.ts'

const TICKET = Buffer.from('a session ticket')

function vector(lengthBytes: number, ...parts: Buffer[]): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(lengthBytes), ...parts])
  bytes.writeUIntBE(bytes.length - lengthBytes, 0, lengthBytes)
  return bytes
}

function extension(type: number, ...data: Buffer[]): Buffer {
  return Buffer.concat([Buffer.of(0, type), vector(2, ...data)])
}

function clientHello(...extensions: Buffer[]): Buffer {
  const fields = [
    Buffer.alloc(34),
    vector(1, Buffer.alloc(32)),
    vector(2, Buffer.of(0x13, 1)),
    vector(1, Buffer.of(0)),
  ]
  const body = vector(3, ...fields, vector(2, ...extensions))
  return Buffer.concat([Buffer.of(22, 3, 1), vector(2, Buffer.of(1), body)])
}

describe('findSessionTicket', () => {
  const hellos = {
    'TLS 1.2': clientHello(extension(23), extension(35, TICKET), extension(22)),
    'TLS 1.3': clientHello(extension(35), extension(41, vector(2, vector(2, TICKET), Buffer.alloc(4)))),
  }

  for (const [version, hello] of Object.entries(hellos)) {
    it(`finds a ${version} ticket once the record is complete`, () => {
      for (const length of hello.keys()) assert.equal(findSessionTicket(hello.subarray(0, length)), undefined)
      assert.deepEqual(findSessionTicket(hello), TICKET)
    })

    it(`does not throw when any byte of a ${version} ClientHello has any value`, () => {
      for (const at of hello.keys())
        for (let value = 0; value < 256; value++)
          assert.doesNotThrow(() => findSessionTicket(Buffer.from(hello).fill(value, at, at + 1)))
    })
  }

  it('finds no ticket in a first handshake, an oversized record or another protocol', () => {
    for (const bytes of [clientHello(extension(35)), Buffer.of(22, 3, 1, 255, 255), Buffer.from('G')])
      assert.equal(findSessionTicket(bytes), null)
  })
})
