import assert from 'node:assert/strict'
import { historyOf, mergeFile, versionOf } from '../../../src/node/wiring/configured/file-merge.ts'

/** `a1 b2` stands for the definitions `a` and `b`, in their first and second form. */
const parse = (text: string) => (text.match(/\w\d/g) ?? []).map(word => ({ name: word[0]!, filters: [word] }))

describe('mergeFile', () => {
  const merges = [
    ['adds, changes and removes definitions', 'a1 b1 c1', 'a1 b1 c1', 'n1 a2 c1', 'n1 a2 c1'],
    ['applies a new order', 'a1 b1 c1', 'a1 b1 c1', 'c1 a1 b1', 'c1 a1 b1'],
    [
      'leaves an addition from the API behind its predecessor',
      'a1 b1',
      'a1 x1 b1',
      'n1 a2 b1',
      'n1 a2 x1 b1',
    ],
    ['keeps a change from the API, and applies the other edits', 'a1 b1', 'a5 b1', 'a2 b2', 'a5 b2'],
    ['does not remove what the API has changed', 'a1 b1', 'a5 b1', '', 'a5'],
    ['does not revive what the API has deleted', 'a1 b1', 'b1', 'a2 b2', 'b2'],
    ['does not replace what the API has created', 'a1', 'a1 x1', 'a1 x2', 'a1 x1'],
    ['keeps an order from the API', 'a1 b1', 'b1 a1', 'a2 n1 b1', 'b1 a2 n1'],
  ] as const
  for (const [title, before, stored, file, expected] of merges)
    it(title, () => {
      const merged = mergeFile(parse(file), versionOf(parse(before)), parse(stored), historyOf(parse(before)))
      assert.deepEqual(merged?.definitions, parse(expected))
      const again = mergeFile(parse(file), versionOf(parse(file)), merged.definitions, merged.history)
      assert.deepEqual(again, merged, 'a restart changes nothing')
    })

  it('takes an unchanged file for no edit, even if the cluster does not know its version', () => {
    const [file, stored] = [parse('a1'), parse('a2')]
    assert.equal(mergeFile(file, versionOf(file), stored, historyOf(stored)), undefined)
  })

  it('follows the file again once the API has applied a version that was refused', () => {
    const refused = parse('a2')
    const history = { ...historyOf(parse('a1')), versions: [versionOf(parse('a1')), versionOf(refused)] }
    assert.deepEqual(mergeFile(parse('a3'), versionOf(refused), refused, history)?.definitions, parse('a3'))
  })

  it('has a fingerprint that later releases must reproduce', () => {
    const definition = { name: 'q', maxBytes: undefined, filters: ['b', 'a'] }
    assert.equal(versionOf([definition]), 'yWbwsQ4PGyV')
  })
})
