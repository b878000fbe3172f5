/** Loads the CEL library on first use, and describes the internals that this folder uses. package.json pins its version. */
import { createRequire } from 'node:module'
import type * as Cel from '@marcbachmann/cel-js'
import type * as CelEvaluator from '@marcbachmann/cel-js/evaluator'

const require = createRequire(import.meta.url)
type Library = typeof Cel & Pick<typeof CelEvaluator, 'UnsignedInt'>
let library: Library | undefined

export interface Registry {
  readonly objectTypesByConstructor: Map<unknown, { type: unknown; typeType?: unknown }>
  getType(name: string): unknown
  deleteVariable(name: string): void
  functionCandidates(
    isMethod: boolean,
    name: string,
    argumentCount: number,
  ): { declarations: readonly { signature: string }[] }
}

/** The library's type checker or evaluator. */
export interface Engine {
  readonly registry: Registry
  readonly optionalType: {
    field(value: unknown, key: unknown, node: Cel.ASTNode, engine: Engine): Cel.Optional
  }
  getType(name: string): unknown
  debugType(value: unknown): unknown
  debugTypeDeep(value: unknown): unknown
  check(node: Cel.ASTNode, context: unknown): unknown
  run(node: Cel.ASTNode, context: unknown): unknown
}

export type SyntaxNode = Cel.ASTNode & {
  /** Applies a binary operator. The type check sets it. */
  handle: (left: unknown, right: unknown, node: unknown, evaluator: unknown) => unknown
  setMeta(key: 'check' | 'macro', value: unknown): void
}

export function cel(): Library {
  return (library ??= {
    ...(require('@marcbachmann/cel-js/evaluator') as typeof CelEvaluator),
    ...(require('@marcbachmann/cel-js') as typeof Cel),
  })
}

/** Returns the node and all nodes below it. */
export function nodesOf(node: Cel.ASTNode): SyntaxNode[] {
  if (node.op === 'value') return [node as SyntaxNode]
  const children = ([node.args] as unknown[]).flat(2).filter(argument => typeof argument === 'object')
  return [node as SyntaxNode, ...(children as Cel.ASTNode[]).flatMap(nodesOf)]
}
