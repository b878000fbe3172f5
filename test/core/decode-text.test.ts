import assert from 'node:assert/strict'
import { decodePem, decodeText } from '../../core/decode-text.ts'

const text = 'näme: 1\nb: 2\n'

function utf16be(of: string): Buffer {
  return Buffer.from(of, 'utf16le').swap16()
}

describe('decodeText', () => {
  for (const [how, bytes] of [
    ['UTF-8', Buffer.from(text)],
    ['UTF-8 with a byte order mark', Buffer.from(`\ufeff${text}`)],
    ['UTF-16 with a byte order mark', Buffer.from(`\ufeff${text}`, 'utf16le')],
    ['big-endian UTF-16 with a byte order mark', utf16be(`\ufeff${text}`)],
    ['lines ended by CRLF', Buffer.from(text.replaceAll('\n', '\r\n'))],
    ['lines ended by CR', Buffer.from(text.replaceAll('\n', '\r'))],
  ] as const) {
    it(`reads ${how}`, () => assert.equal(decodeText(bytes), text))
  }

  it('decodes an empty file', () => assert.equal(decodeText(Buffer.alloc(0)), ''))

  it('names the line that is not UTF-8 and suggests a fix', () => {
    const bytes = Buffer.concat([Buffer.from('a\nb\n'), Buffer.from('n\xe4me\n', 'latin1')])
    assert.throws(
      () => decodeText(bytes),
      /^Error: line 3 has characters that are not UTF-8; save .* as UTF-8$/,
    )
  })

  it('names the line of a zero byte', () =>
    assert.throws(() => decodeText(Buffer.from('first\nse\0cond')), /^Error: line 2 has a zero byte/))

  it('rejects truncated UTF-16', () =>
    assert.throws(() => decodeText(Buffer.from(`\ufeff${text}`, 'utf16le').subarray(0, -1)), /line 2/))

  it('does not guess that a file without a mark is UTF-16', () =>
    assert.throws(() => decodeText(Buffer.from('a: 1', 'utf16le')), /zero byte; save the file as UTF-8/))

  it('keeps a replacement character that the file really has', () =>
    assert.equal(decodeText(Buffer.from('# \ufffd')), '# \ufffd'))
})

describe('decodePem', () => {
  it('trims whitespace around each line', () =>
    assert.equal(decodePem(Buffer.from('  -----BEGIN X-----\r\n  AAAA \r\n')), '-----BEGIN X-----\nAAAA\n'))

  it('rejects DER and suggests converting it', () =>
    assert.throws(() => decodePem(Buffer.from([0x30, 0x82, 1, 2])), /DER format; convert it/))
})
