import assert from 'node:assert/strict'
import type { NodeId } from '../../core/ids.ts'
import { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import { KeptInterest } from '../../routing/index/kept-interest.ts'

describe('KeptInterest', () => {
  let index: HashedRemoteIndex
  let kept: KeptInterest
  const nobody = (): boolean => false

  /** Gives the node a known interest in the wildcard `filter`. */
  const know = (nodeId: NodeId, filter: string): void => {
    const node = kept.node(nodeId)
    node.begin(15)
    const segments = node.checksums.length
    for (let i = 0; i < segments; i++) node.writeSegment(i, new Uint32Array(1024))
    node.setPattern('', filter, 1)
    node.setKnown(true)
  }

  beforeEach(() => {
    index = new HashedRemoteIndex('test')
    kept = new KeptInterest(index)
    know('b', 'b/#')
    know('c', 'c/#')
  })

  it('keeps matching an offline node only while messages are spooled for it', () => {
    kept.keep(['b'], nobody)
    kept.clear('b')
    kept.clear('c')
    assert.deepEqual(index.match('b/x'), ['b'])
    assert.deepEqual(index.match('c/x'), [])
    assert.deepEqual(index.match('other'), [])
  })

  it('clears the interest of an offline node when that node is forgotten', () => {
    kept.keep(['b'], nobody)
    kept.clear('b')
    kept.keep([], nobody)
    assert.deepEqual(index.match('b/x'), [])
  })

  it('matches every topic for a node that went offline with unknown interest, until it is forgotten', () => {
    kept.node('b').setKnown(false) // as while missed subscription changes of b are being fetched
    kept.keep(['b'], nobody)
    kept.clear('b')
    assert.deepEqual(index.match('anything'), ['b'])
    kept.keep([], nobody)
    assert.deepEqual(index.match('anything'), [])
  })

  it('matches every topic for a node that was offline before this one started', () => {
    kept.keep(['d'], nobody)
    assert.deepEqual(index.match('anything'), ['d'])
    kept.keep(['b', 'd'], nobody)
    assert.deepEqual([...index.match('c/x')].sort(), ['c', 'd'])
  })

  it('keeps the interest of a node that has returned until clear() is called for it again', () => {
    kept.keep(['b'], nobody)
    kept.clear('b')
    kept.keep([], nodeId => nodeId === 'b')
    assert.deepEqual(index.match('b/x'), ['b'], 'until its new interest is there')
    kept.clear('b')
    assert.deepEqual(index.match('b/x'), [])
  })
})
