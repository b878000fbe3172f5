/**
 * Matches the patterns of JSON Schemas in linear time. RE2 compiles a pattern, but its own matchers do not report their work, and the
 * worst case for a pattern such as `^\w{1,255}$` is a hundred times the real cost. So this file runs RE2's program and counts the steps.
 */
import { createRequire } from 'node:module'
import type * as Re2 from 're2js'
import { errorMessage } from '../../../core/errors.ts'

const require = createRequire(import.meta.url)

/** RE2's operations and zero-width conditions. They are internal, so package.json pins the version. */
const OP = { alt: 1, altMatch: 2, emptyWidth: 4, fail: 5, match: 6, firstRune: 8 }
const AT = { lineStart: 1, lineEnd: 2, textStart: 4, textEnd: 8, wordBoundary: 16, noWordBoundary: 32 }
/** RE2 knows the Unicode categories only by their short names. */
const CATEGORIES: Readonly<Record<string, string>> = {
  Letter: 'L',
  Uppercase_Letter: 'Lu',
  Lowercase_Letter: 'Ll',
  Titlecase_Letter: 'Lt',
  Mark: 'M',
  Number: 'N',
  Decimal_Number: 'Nd',
  digit: 'Nd',
  Punctuation: 'P',
  punct: 'P',
  Symbol: 'S',
  Currency_Symbol: 'Sc',
  Separator: 'Z',
  Space_Separator: 'Zs',
  Control: 'Cc',
}
const ESCAPE = /\\(?:([pP])\{(?:(?:General_Category|gc|Script|sc)=)?(\w+)\}|.)/g

interface Instruction {
  readonly op: number
  /** The next instruction. */
  readonly out: number
  /** The other branch of an alternative, or the conditions of `emptyWidth`. */
  readonly arg: number
  matchRune(codePoint: number): boolean
}

interface Program {
  readonly start: number
  readonly inst: readonly Instruction[]
}

/** Counts steps against the limit of the current payload, and throws beyond it. */
export type Spend = (steps: number) => void

export class Pattern {
  readonly #source: string
  readonly #program: Program
  readonly #spend: Spend
  /** The last round in which each instruction ran. A round handles one position of one text. */
  readonly #visited: Float64Array
  #round = 0

  constructor(source: string | RegExp, spend: Spend) {
    const { RE2JS } = require('re2js') as typeof Re2
    this.#source = String(source)
    this.#spend = spend
    try {
      const compiled = RE2JS.compile(RE2JS.translateRegExp(withShortClassNames(source)))
      this.#program = (compiled.re2() as unknown as { prog: Program }).prog
    } catch (cause) {
      throw new Error(
        `the pattern ${this.#source} is not supported by RE2, which has no lookaround, backreferences or counts above 1000 (${errorMessage(cause)})`,
        { cause },
      )
    }
    this.#visited = new Float64Array(this.#program.inst.length)
  }

  /** Follows all paths through the program at once, so each instruction runs at most once per character. */
  test(text: string): boolean {
    const { start, inst } = this.#program
    let current: number[] = []
    let next: number[] = []
    for (let at = 0; at <= text.length;) {
      const codePoint = text.codePointAt(at) ?? -1
      const round = ++this.#round
      for (let index: number | undefined = start; index !== undefined; index = current.pop()) {
        if (this.#visited[index] === round) continue
        this.#visited[index] = round
        this.#spend(1)
        const instruction = inst[index] as Instruction
        const { op, out, arg } = instruction
        if (op === OP.match) return true
        if (op >= OP.firstRune) {
          if (codePoint !== -1 && instruction.matchRune(codePoint)) next.push(out)
        } else if (op === OP.alt || op === OP.altMatch) current.push(out, arg)
        else if (op === OP.emptyWidth ? holds(arg, text, at) : op !== OP.fail) current.push(out)
      }
      ;[current, next] = [next, current]
      at += codePoint > 0xffff ? 2 : 1
    }
    return false
  }

  /** Ajv caches patterns by this string. */
  toString(): string {
    return this.#source
  }
}

function withShortClassNames(source: string | RegExp): string | RegExp {
  if (typeof source !== 'string') return source
  return source.replace(ESCAPE, (escape, letter: string | undefined, name: string) =>
    letter === undefined ? escape : `\\${letter}{${CATEGORIES[name] ?? name}}`,
  )
}

function holds(condition: number, text: string, at: number): boolean {
  if (condition === AT.textStart) return at === 0
  if (condition === AT.textEnd) return at === text.length
  if (condition === AT.lineStart) return at === 0 || text[at - 1] === '\n'
  if (condition === AT.lineEnd) return at === text.length || text[at] === '\n'
  const isBoundary = /\w/.test(text.charAt(at - 1)) !== /\w/.test(text.charAt(at))
  return condition === (isBoundary ? AT.wordBoundary : AT.noWordBoundary)
}
