import assert from 'node:assert/strict'
import { interestedIn } from '../../routing/interested-nodes.ts'
import { TrieLocalIndex } from '../../routing/index/local-index.ts'
import { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import type { LocalDelivery, LocalSubscription } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'

const publication: Publication = {
  topic: 'a/b',
  payload: new Uint8Array(0),
  qos: 1,
  retain: false,
  properties: undefined,
  expiresAtMs: undefined,
  publisher: '',
}

describe('routes to the partitions of a durable queue', () => {
  const remote = new HashedRemoteIndex('test')
  for (const nodeId of ['x', 'y']) {
    const node = remote.node(nodeId)
    node.begin(15)
    node.writeSegment(0, new Uint32Array(1024))
    node.setKnown(true)
  }
  remote.node('x').setPattern('#jobs#0 0 2 0', 'a/+', 1)
  remote.node('y').setPattern('#jobs#1 1 2 0', 'a/+', 1)
  const nodesFor = (index: number): readonly string[] =>
    interestedIn(remote, publication, route => route.startsWith(`#jobs#${index}`))

  it("lead to the node of the message's partition and to other subscribed nodes", () => {
    assert.deepEqual([nodesFor(0), nodesFor(1)], [['x'], ['y']])
    assert.deepEqual(remote.matchShared('a/b'), [])
    remote.node('y').setPattern('', '#', 1)
    assert.deepEqual([nodesFor(0), nodesFor(1)], [['y', 'x'], ['y']])
  })

  it('are announced like shared-subscription groups, and the plain filter is announced only while an ordinary client subscribes to it', () => {
    const index = new TrieLocalIndex()
    const subscribe = (clientId: string, partitionRoute?: string): LocalSubscription => {
      const subscriber: LocalDelivery = {
        clientId,
        partitionRoute,
        isConnected: true,
        canTakeShared: true,
        hasRoomFor: () => true,
        deliver: () => undefined,
      }
      const options = {
        qos: 1,
        noLocal: false,
        retainAsPublished: false,
        subscriptionIdentifiers: [],
      } as const
      return { ...options, subscriber, filter: 'a/+', group: undefined }
    }
    const part = subscribe('queue', '#jobs#0 0 2 0')
    const client = subscribe('client')
    const remove = ({ subscriber }: LocalSubscription): boolean => index.remove('a/+', undefined, subscriber)
    assert.equal(index.add(part), false)
    assert.deepEqual([[...index.filters()], [...index.groups()].length], [[], 1])
    assert.equal(index.add(client), true)
    assert.deepEqual([...index.filters()], ['a/+'])
    assert.equal(index.match('a/b').length, 2)
    assert.deepEqual([remove(part), remove(client)], [false, true])
    assert.deepEqual([[...index.filters()], [...index.groups()]], [[], []])
  })
})
