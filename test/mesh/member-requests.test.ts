import assert from 'node:assert/strict'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import { openMeshRequests } from '../../src/mesh/member-requests.ts'
import { linkAll, MeshHarness, type MeshNode } from './mesh-harness.ts'

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()

describe('openMeshRequests', () => {
  let harness: MeshHarness
  let asking: MeshNode
  let asked: MeshNode
  let questions: MemberRequests

  beforeEach(async () => {
    harness = new MeshHarness()
    asking = await harness.node()
    asked = await harness.node()
    questions = await openMeshRequests(asking.host, asking.transport)
  })

  afterEach(async () => {
    await harness.close()
  })

  it('delivers each request to the named member and returns large responses', async () => {
    const other = await openMeshRequests(asked.host, asked.transport)
    other.serve(question => Promise.resolve(Buffer.from(text(question).repeat(100_000))))
    await linkAll(harness, [asking, asked])
    const answers = await Promise.all(
      ['a', 'b', 'c'].map(question => questions.ask('node-1', Buffer.from(question))),
    )
    assert.deepEqual(
      answers.map(answer => [answer.length, text(answer.subarray(0, 1))]),
      [
        [100_000, 'a'],
        [100_000, 'b'],
        [100_000, 'c'],
      ],
    )
    assert.ok(asking.transport.isUp('node-1'), 'the link stays')
  })

  it('rejects with MEMBER_SILENT if the node is not a member, lacks the protocol, or fails to handle the request', async () => {
    const fault = (reason: RegExp) => ({ code: 'MEMBER_SILENT', message: reason })
    await linkAll(harness, [asking, asked])
    await assert.rejects(questions.ask('node-7', Buffer.from('?')), fault(/node-7 .*no link/))
    await assert.rejects(questions.ask('node-1', Buffer.from('?')), fault(/node-1 .*protocol/i))
    const other = await openMeshRequests(asked.host, asked.transport)
    other.serve(() => Promise.reject(new Error('no')))
    await assert.rejects(questions.ask('node-1', Buffer.from('?')), fault(/node-1/))
    assert.ok(asking.transport.isUp('node-1'), 'the link stays')
  })
})
