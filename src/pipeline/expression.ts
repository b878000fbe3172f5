/** Compiles CEL expressions. The library does not bound run time, so only operations that are linear in the message's size are accepted. */
import type { ASTNode } from '@marcbachmann/cel-js'
import { errorMessage } from '../../core/errors.ts'
import { printable } from '../../core/logging/printable.ts'
import { environmentOf } from './cel-environment.ts'
import type { PayloadScope, Variables } from './scope.ts'

const FUNCTIONS = [
  'has',
  'size',
  'type',
  'bool',
  'int',
  'double',
  'string',
  'timestamp',
  'hasValue',
  'or',
  'orValue',
  'startsWith',
  'endsWith',
  'contains',
  'substring',
  'trim',
  'lowerAscii',
  'upperAscii',
  'tail',
  'lpTag',
  'lpString',
]
const ERROR_LENGTH_MAX = 200

/** Throws if the message does not suit the expression, for example if it lacks a field. */
export type Evaluate<T> = (scope: PayloadScope) => T

/** Compiles the expressions of one rule or mapping. Its methods throw errors for the operator. */
export class Compiler {
  /** The variables that the expressions compiled so far read. */
  readonly reads = new Set<string>()
  readonly #variables: Variables

  constructor(variables: Variables) {
    this.#variables = variables
  }

  get readsPayload(): boolean {
    return this.reads.has('json') || this.reads.has('text')
  }

  expression(source: string): Evaluate<unknown> {
    return this.#compile(source).evaluate
  }

  condition(source: string): Evaluate<boolean> {
    const { evaluate, type } = this.#compile(source)
    if (type !== 'bool' && type !== 'dyn') throw new Error(`a condition must have the type bool, not ${type}`)
    return scope => {
      const value = evaluate(scope)
      if (typeof value !== 'boolean') throw new Error(`${source}: the result is neither true nor false`)
      return value
    }
  }

  #compile(source: string): { evaluate: Evaluate<unknown>; type: string } {
    try {
      const parsed = environmentOf(this.#variables).parse(source)
      for (const node of nodesOf(parsed.ast)) {
        checkCost(node)
        if (node.op === 'id') this.reads.add(node.args)
      }
      const { error, type = 'dyn' } = parsed.check()
      if (error !== undefined) throw error
      const evaluate: Evaluate<unknown> = scope => {
        try {
          return parsed(scope) as unknown
        } catch (cause) {
          throw new Error(`${source}: ${summaryOf(cause)}`, { cause })
        }
      }
      return { evaluate, type }
    } catch (cause) {
      throw new Error(summaryOf(cause), { cause })
    }
  }
}

function checkCost(node: ASTNode): void {
  if ((node.op === 'call' || node.op === 'rcall') && !FUNCTIONS.includes(node.args[0]))
    throw new Error(`the function ${node.args[0]} is not available; use ${FUNCTIONS.join(', ')}`)
  // Both searches take quadratic time if a publisher chooses both operands.
  if (node.op === 'rcall' && node.args[0] === 'contains' && node.args[2][0]?.op !== 'value')
    throw new Error('the argument of contains must be a string literal')
  if (node.op === 'in' && node.args.every(side => nodesOf(side).some(isJsonVariable)))
    throw new Error('only one side of the operator in may read json')
}

function isJsonVariable({ op, args }: ASTNode): boolean {
  return op === 'id' && args === 'json'
}

/** Returns the node and all nodes below it. */
function nodesOf(node: ASTNode): ASTNode[] {
  if (node.op === 'value') return [node]
  const children = ([node.args] as unknown[]).flat(2).filter(argument => typeof argument === 'object')
  return [node, ...(children as ASTNode[]).flatMap(nodesOf)]
}

/** The library's `message` spans several lines, and its `summary` may quote a part of the payload. */
function summaryOf(error: unknown): string {
  const { summary } = error as { summary?: string }
  return summary === undefined ? errorMessage(error) : printable(summary.slice(0, ERROR_LENGTH_MAX), Infinity)
}
