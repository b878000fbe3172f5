/** Limits that keep the memory and time needed for any YAML input small. docs/reference/CONFIGURATION.md states them. */
import {
  isAlias,
  isCollection,
  isNode,
  isPair,
  isScalar,
  Lexer,
  Parser,
  type Document,
  type Node,
} from 'yaml'

export const YAML_BYTES_MAX = 1024 * 1024
const TOKENS_MAX = 150_000
const DEPTH_MAX = 32
const ALIASES_MAX = 200
/** Maximum number of values in a document, counted with all aliases expanded. */
const VALUES_MAX = 50_000
/** A scalar counts toward `VALUES_MAX` as one additional value per this many characters. */
const VALUE_LENGTH = 64

const TOO_DEEP = `values are nested more than ${DEPTH_MAX} levels deep`

export interface YamlFault {
  readonly offset: number
  readonly message: string
}

/** Checks the nesting depth and token count of `text` before a document is built from it. */
export function sourceFault(text: string): YamlFault | undefined {
  const parser = new Parser()
  let tokens = 0
  for (const token of new Lexer().lex(text)) {
    Array.from(parser.next(token))
    const { offset, stack } = parser
    // The stack also holds the document and the current scalar.
    if (stack.length > DEPTH_MAX + 2) return { offset, message: TOO_DEEP }
    if (++tokens > TOKENS_MAX)
      return { offset, message: `the limit of ${TOKENS_MAX} YAML tokens is exceeded` }
  }
  return undefined
}

interface Extent {
  readonly values: number
  readonly depth: number
}

/** Finds duplicate keys, and aliases that are circular or expand beyond the limits, without expanding them. */
export function treeFault({ contents }: Document): YamlFault | undefined {
  /** An anchor maps to undefined while its own node is being measured. */
  const anchors = new Map<string, Extent | undefined>()
  let aliases = 0
  let fault: YamlFault | undefined
  const report = (node: Node, message: string): void =>
    void (fault ??= { offset: node.range?.[0] ?? 0, message })

  const measure = (node: unknown): Extent => {
    const extent = { values: 1, depth: 0 }
    if (!isNode(node) || fault !== undefined) return extent
    if (isAlias(node)) {
      const target = anchors.get(node.source)
      if (target === undefined) report(node, 'an alias must follow the complete value of its anchor')
      if (++aliases > ALIASES_MAX) report(node, `the limit of ${ALIASES_MAX} aliases is exceeded`)
      return target ?? extent
    }
    if (node.anchor !== undefined) anchors.set(node.anchor, undefined)
    if (isScalar(node)) extent.values += Math.floor((node.source?.length ?? 0) / VALUE_LENGTH)
    const keys = new Set<unknown>()
    for (const item of isCollection(node) ? node.items : []) {
      if (isPair(item) && isScalar(item.key)) {
        if (keys.has(item.key.value)) report(item.key, 'duplicate key; keys in a mapping must be unique')
        keys.add(item.key.value)
      }
      for (const { values, depth } of (isPair(item) ? [item.key, item.value] : [item]).map(measure)) {
        extent.values += values
        extent.depth = Math.max(extent.depth, depth + 1)
      }
    }
    if (extent.depth > DEPTH_MAX) report(node, TOO_DEEP)
    if (extent.values > VALUES_MAX)
      report(node, `the limit of ${VALUES_MAX} values, with aliases expanded, is exceeded`)
    if (node.anchor !== undefined) anchors.set(node.anchor, extent)
    return extent
  }
  measure(contents)
  return fault
}
