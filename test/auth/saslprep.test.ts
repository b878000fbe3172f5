import assert from 'node:assert/strict'
import { saslPrepared } from '../../src/auth/scram/saslprep.ts'

describe('saslPrepared', () => {
  // The first six cases are the examples of RFC 4013 section 3, without its example of the bidirectional check.
  for (const [input, output] of [
    ['I\u00adX', 'IX'],
    ['user', 'user'],
    ['USER', 'USER'],
    ['\u00aa', 'a'],
    ['\u2168', 'IX'],
    ['\u0007', undefined],
    ['a\u00a0b\u3000c', 'a b c'],
    ['e\u0301', 'é'],
    ['pass word', 'pass word'],
    ['日本語 🙂', '日本語 🙂'],
    ['', undefined],
    ['\u200d\ufeff', undefined],
    ['a\u007f', undefined],
    ['a\u2028', undefined],
    ['a\ue000', undefined],
    ['a\uffff', undefined],
    ['a\ud800', undefined],
    ['a\ufffd', undefined],
  ] as const) {
    it(`maps ${spelled(input)} to ${output === undefined ? 'undefined' : spelled(output)}`, () => {
      assert.equal(saslPrepared(input), output)
    })
  }
})

/** Escapes invisible characters to keep the test report readable. */
function spelled(text: string): string {
  return `"${text.replace(/[\p{C}\p{Z}\p{M}]/gu, c => (c === ' ' ? c : `\\u{${c.codePointAt(0)?.toString(16)}}`))}"`
}
