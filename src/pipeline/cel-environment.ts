/** Sets up the CEL library, which is loaded when the first expression is compiled. */
import { createRequire } from 'node:module'
import type * as Cel from '@marcbachmann/cel-js'
import type { Variables } from './scope.ts'

const require = createRequire(import.meta.url)
const NODES_MAX = 200
const environments = new WeakMap<Variables, Cel.Environment>()
let library: typeof Cel | undefined

/** The parts of the library's type checker and evaluator that the macros below use. */
interface Engine {
  getType(name: string): unknown
  debugType(value: unknown): unknown
  debugTypeDeep(value: unknown): unknown
}

export function cel(): typeof Cel {
  return (library ??= require('@marcbachmann/cel-js') as typeof Cel)
}

export function environmentOf(variables: Variables): Cel.Environment {
  let environment = environments.get(variables)
  if (environment !== undefined) return environment
  environment = new (cel().Environment)({
    enableOptionalTypes: true,
    homogeneousAggregateLiterals: false,
    limits: { maxAstNodes: NODES_MAX },
  })
  for (const [name, type] of Object.entries(variables)) environment.registerVariable(name, type)
  if ('levels' in variables) environment.registerFunction('tail(ast): string', tailMacro)
  environment.registerFunction('lpTag(string): string', lineProtocolTag)
  environment.registerFunction(
    'lpString(string): string',
    (text: string) => `"${text.replace(/["\\]/g, '\\$&')}"`,
  )
  useShallowTypes(environment)
  environments.set(variables, environment)
  return environment
}

function tailMacro({ args: [level] }: { args: Cel.ASTNode[] }): object {
  if (typeof level?.args !== 'bigint') throw new Error('tail takes the number of a level, as in tail(1)')
  const from = Number(level.args)
  return {
    async: false,
    typeCheck: (checker: Engine) => checker.getType('string'),
    evaluate: (_evaluator: Engine, _macro: unknown, context: { getValue(name: 'levels'): string[] }) =>
      context.getValue('levels').slice(from).join('/'),
  }
}

function lineProtocolTag(text: string): string {
  // Line protocol has no reliable escape for a backslash in a tag, so such a one would change the meaning of the next separator.
  if (text === '' || /\\([,= ]|$)/.test(text))
    throw new Error('a line protocol tag must not be empty or have a backslash before a separator')
  return text.replace(/[,= ]/g, '\\$&')
}

/**
 * Replaces a method of the library's evaluator, which only a macro can reach. The original caches a type for every nesting of lists and maps
 * that it meets, so payloads could exhaust the heap.
 */
function useShallowTypes(environment: Cel.Environment): void {
  const evaluate = (evaluator: Engine): boolean => {
    evaluator.debugTypeDeep = value => evaluator.debugType(value)
    return true
  }
  const typeCheck = (checker: Engine): unknown => checker.getType('bool')
  environment.registerFunction('adapt(ast): bool', () => ({ async: false, typeCheck, evaluate }))
  environment.evaluate('adapt(0)')
}
