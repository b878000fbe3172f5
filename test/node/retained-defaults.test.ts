import assert from 'node:assert/strict'
import { retainedDefaultsFor } from '../../src/node/wiring/retained-defaults.ts'

const MIB = 2 ** 20
const GIB = 2 ** 30

describe('the default retained limits', () => {
  it('grow with the machine, and are divided among its workers', () => {
    assert.deepEqual(retainedDefaultsFor(16 * GIB, 800 * GIB, 1), {
      messagesMax: 2 ** 24,
      bytesMax: 100 * GIB,
    })
    assert.deepEqual(retainedDefaultsFor(16 * GIB, 800 * GIB, 4), {
      messagesMax: 2 ** 22,
      bytesMax: 25 * GIB,
    })
  })

  it('are a million messages and 1 GiB on a small machine that can hold them', () => {
    assert.deepEqual(retainedDefaultsFor(512 * MIB, 2 * GIB, 1), { messagesMax: 1_000_000, bytesMax: GIB })
  })

  it('are lower on a machine that cannot', () => {
    assert.deepEqual(retainedDefaultsFor(192 * MIB, GIB, 1), { messagesMax: 2 ** 19, bytesMax: 768 * MIB })
  })

  it('allow 1 GiB if the size of the disk is unknown', () => {
    assert.equal(retainedDefaultsFor(GIB, 0, 1).bytesMax, GIB)
  })
})
