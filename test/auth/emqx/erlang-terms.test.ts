import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { TermError } from '../../../src/auth/emqx/erlang-terms.ts'
import { damagedFiles, parseTerms, termFiles } from './term-arbitraries.ts'

describe('Erlang terms', () => {
  it('are read whatever their layout, comments and escape sequences', async () => {
    await fc.assert(
      fc.property(termFiles, ({ source, value }) => assert.deepEqual(parseTerms(source), value)),
    )
  })

  it('are either read or refused with one of their lines if the file is damaged', async () => {
    await fc.assert(
      fc.property(damagedFiles, source => {
        try {
          parseTerms(source)
        } catch (error) {
          assert.ok(error instanceof TermError, String(error))
          assert.ok(error.line >= 1 && error.line <= source.split('\n').length)
        }
      }),
    )
  })

  it('are refused with the line and the cause', () => {
    for (const [source, line, message] of [
      ['{a}.\n{b}\n{c}.', 3, 'expected a full stop before {'],
      ['{a}.{b}.', 1, 'expected a full stop before .{'],
      ['{a,\n"b}.', 2, 'the closing " is missing'],
      ['{a}.\n{b}\n% c', 2, 'the last rule does not end with a full stop'],
      ['[a,\n].', 2, 'expected a tuple, list, atom, string or number before ]'],
      ['{and, []}.', 1, "and is a reserved word; write 'and'"],
      ['<<"é">>.', 1, 'a binary with non-ASCII text needs /utf8'],
      ['"\\x{110000}".', 1, 'the escape sequence \\x{110000} is invalid'],
      [`${'['.repeat(60_000)}.`, 1, 'terms are nested more than 32 deep'],
      [`"${'\\^a'.repeat(20_000)}`, 1, 'the closing " is missing'],
    ] as const)
      assert.throws(() => parseTerms(source), { line, message })
  })
})
