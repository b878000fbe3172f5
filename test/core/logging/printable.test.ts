import assert from 'node:assert/strict'
import { printable } from '../../../core/logging/printable.ts'

describe('printable', () => {
  it('escapes invisible characters and truncates long text', () => {
    assert.equal(printable('a\u202eb\n', 10), 'a\\u{202e}b\\u{a}')
    assert.equal(printable('abcdef', 3), 'abc…')
  })

  it('redacts JSON Web Tokens', () => {
    const token = 'eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJ1MSJ9.c2lnbmF0dXJl_-x'
    assert.equal(printable(token, 128), '(token)')
    assert.equal(printable(`there is no user "${token}"`, 128), 'there is no user "(token)"')
  })
})
