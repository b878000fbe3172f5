/** Control characters, bidirectional marks, lone surrogates and other invisible characters. */
const INVISIBLE = /[\p{C}\p{Zl}\p{Zp}]/gu

/** JSON Web Tokens with the usual prefix `eyJ`. Some clients send one as the user name, and it is as sensitive as a password. */
const TOKENS = /\beyJ[\w-]+\.[\w.-]*/g

/**
 * Sanitizes untrusted text for a log: redacts JWTs (`TOKENS`), truncates to `lengthMax` characters and escapes invisible
 * characters as `\u{…}`.
 */
export function printable(text: string, lengthMax: number): string {
  const redacted = text.replace(TOKENS, '(token)')
  const shown = redacted.length > lengthMax ? `${redacted.slice(0, lengthMax)}…` : redacted
  return shown.replace(INVISIBLE, character => `\\u{${character.codePointAt(0)?.toString(16)}}`)
}
