/** Compiles CEL expressions. The library does not bound run time, so only operations that are linear in the message's size are accepted. */
import type { ASTNode } from '@marcbachmann/cel-js'
import { errorMessage } from '../../../core/errors.ts'
import { printable } from '../../../core/logging/printable.ts'
import { environmentOf } from './cel-environment.ts'
import { nodesOf } from './cel-library.ts'
import { compareExactly, relaxTypes } from './cel-operators.ts'
import type { PayloadScope, Variables } from './scope.ts'
import { EPOCH_UNITS } from './time-values.ts'

const FUNCTIONS = [
  'has',
  'size',
  'type',
  'bool',
  'int',
  'uint',
  'double',
  'string',
  'bytes',
  'dyn',
  'timestamp',
  'duration',
  'epoch',
  'base64',
  'hex',
  'fromBase64',
  'fromHex',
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
    return this.reads.has('json') || this.reads.has('text') || this.reads.has('payload')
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
      const nodes = nodesOf(parsed.ast)
      for (const node of nodes) {
        checkCost(node)
        checkUnit(node)
        relaxTypes(node)
        if (node.op === 'id') this.reads.add(node.args)
      }
      const { error, type = 'dyn' } = parsed.check()
      if (error !== undefined) throw error
      nodes.forEach(compareExactly)
      const evaluate: Evaluate<unknown> = scope => {
        try {
          return parsed(scope) as unknown
        } catch (cause) {
          throw new Error(`${source}: ${summaryOf(cause)}`, { cause })
        }
      }
      return { evaluate, type }
    } catch (cause) {
      throw new Error(summaryOf(cause) + positionOf(cause), { cause })
    }
  }
}

function checkCost(node: ASTNode): void {
  if ((node.op === 'call' || node.op === 'rcall') && !FUNCTIONS.includes(node.args[0]))
    throw new Error(`the function ${node.args[0]} is not available; use ${FUNCTIONS.join(', ')}`)
  // Each encoding makes its input longer, so nested ones would grow exponentially.
  if (isEncoding(node) && nodesOf(node).slice(1).some(isEncoding))
    throw new Error('calls of base64 and hex cannot be nested')
  // Both searches take quadratic time if a publisher chooses both operands.
  if (node.op === 'rcall' && node.args[0] === 'contains' && node.args[2][0]?.op !== 'value')
    throw new Error('the argument of contains must be a string literal')
  if (node.op === 'in' && node.args.every(side => nodesOf(side).some(isJsonVariable)))
    throw new Error('only one side of the operator in may read json')
}

function isJsonVariable({ op, args }: ASTNode): boolean {
  return op === 'id' && args === 'json'
}

function isEncoding(node: ASTNode): boolean {
  return node.op === 'rcall' && ['base64', 'hex'].includes(node.args[0])
}

function checkUnit(node: ASTNode): void {
  if (node.op !== 'call' || !['timestamp', 'epoch'].includes(node.args[0])) return
  const [, unit] = node.args[1]
  if (unit?.op === 'value' && !EPOCH_UNITS.includes(unit.args as string))
    throw new Error(`the unit of ${node.args[0]} must be one of ${EPOCH_UNITS.join(', ')}`)
}

function positionOf(error: unknown): string {
  const { range } = error as { range?: { start: number } }
  return range === undefined ? '' : `, at character ${range.start + 1} of the expression`
}

/** The library's `message` spans several lines, and its `summary` may quote a part of the payload. */
function summaryOf(error: unknown): string {
  const { summary } = error as { summary?: string }
  return summary === undefined ? errorMessage(error) : printable(summary.slice(0, ERROR_LENGTH_MAX), Infinity)
}
