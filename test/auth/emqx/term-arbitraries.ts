import * as fc from 'fast-check'
import { TermReader, type Term } from '../../../src/auth/emqx/erlang-terms.ts'

/** A term as JSON. As in Erlang, a string is a list of code points. */
export type Value = number | Value[] | { atom: number[] } | { binary: number[] } | { tuple: Value[] }

interface Sample<Expected> {
  readonly source: string
  readonly value: Expected
}

export function parseTerms(text: string): Value[] {
  const reader = new TermReader()
  const terms = text.split('\n').flatMap((line, index) => reader.read(line, index + 1))
  reader.end()
  return terms.map(valueOf)
}

function valueOf(term: Term): Value {
  switch (term.type) {
    case 'integer':
      return term.value
    case 'string':
      return codePoints(term.text)
    case 'atom':
      return { atom: codePoints(term.text) }
    case 'binary':
      return { binary: [...Buffer.from(term.text)] }
    case 'list':
      return term.items.map(valueOf)
    case 'tuple':
      return { tuple: term.items.map(valueOf) }
  }
}

function codePoints(text: string): number[] {
  return Array.from(text, character => character.codePointAt(0)!)
}

const gap = fc.constantFrom('', '', ' ', '\t', '\n', ' % {allow, all}. "\n')

const character = fc.constantFrom<readonly [source: string, value: string]>(
  ...Array.from('az/#+$%.,{}] é温😀', plain => [plain, plain] as const),
  ...Object.entries({
    '\\\\': '\\',
    '\\"': '"',
    "\\'": "'",
    '\\.': '.',
    '\\w': 'w',
    '\\d': '\x7f',
    '\\s': ' ',
  }),
  ...Object.entries({
    '\\n': '\n',
    '\\e': '\x1b',
    '\\101': 'A',
    '\\7': '\x07',
    '\\xe9': 'é',
    '\\x{1F600}': '😀',
  }),
  ...Object.entries({ '\\^a': '\x01', '\\^\\': '\x1c' }),
)

const text: fc.Arbitrary<Sample<string>> = fc.array(character, { maxLength: 6 }).map(characters => ({
  source: characters.map(([source]) => source).join(''),
  value: characters.map(([, value]) => value).join(''),
}))

const leaf = fc.oneof<fc.Arbitrary<Sample<Value>>[]>(
  fc.nat().map(value => ({ source: String(value), value })),
  fc
    .constantFrom('all', 'client_attr', 'a@B1')
    .map(source => ({ source, value: { atom: codePoints(source) } })),
  text.map(({ source, value }) => ({ source: `'${source}'`, value: { atom: codePoints(value) } })),
  text.map(({ source, value }) => ({
    source: `<<"${source}"/utf8>>`,
    value: { binary: [...Buffer.from(value)] },
  })),
  fc.array(text, { minLength: 1, maxLength: 2 }).map(parts => ({
    source: parts.map(({ source }) => `"${source}"`).join('\n'),
    value: parts.flatMap(({ value }) => codePoints(value)),
  })),
)

function term(depth: number): fc.Arbitrary<Sample<Value>> {
  if (depth === 0) return leaf
  const compound = fc
    .tuple(fc.boolean(), fc.array(term(depth - 1), { maxLength: 3 }), gap)
    .map(([isTuple, items, space]) => {
      const inner = space + items.map(({ source }) => source).join(`${space},${space}`)
      const values = items.map(({ value }) => value)
      return isTuple
        ? { source: `{${inner}}`, value: { tuple: values } }
        : { source: `[${inner}]`, value: values }
    })
  return fc.oneof(leaf, compound, compound)
}

/** Valid files, with the terms that they contain. */
export const termFiles: fc.Arbitrary<Sample<Value[]>> = fc
  .array(fc.tuple(term(3), gap, fc.constantFrom(' ', '\n', '%\n')), { minLength: 1, maxLength: 3 })
  .map(terms => ({
    source: terms.map(([{ source }, before, after]) => `${source}${before}.${after}`).join(''),
    value: terms.map(([{ value }]) => value),
  }))

/** Valid files in which up to two characters are replaced. */
export const damagedFiles = fc
  .tuple(
    termFiles,
    fc.nat(),
    fc.nat(2),
    fc.constantFrom('', 'and', '<<', ...Array.from('"\'\\.,%{}[]|$#^xX_1é \n')),
  )
  .map(([{ source }, position, count, inserted]) => {
    const characters = Array.from(source)
    return characters.toSpliced(position % characters.length, count, inserted).join('')
  })
