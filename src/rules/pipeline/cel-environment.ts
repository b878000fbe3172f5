/** Declares the variables and functions of expressions. */
import type * as Cel from '@marcbachmann/cel-js'
import { registerConversions } from './cel-conversions.ts'
import { cel, type Engine } from './cel-library.ts'
import type { Variables } from './scope.ts'

const NODES_MAX = 200
const environments = new WeakMap<Variables, Cel.Environment>()

export function environmentOf(variables: Variables): Cel.Environment {
  let environment = environments.get(variables)
  if (environment !== undefined) return environment
  environment = baseEnvironment(variables)
  const evaluator = evaluatorOf(environment)
  // The original caches a type for every nesting of lists and maps that it meets, so payloads could exhaust the heap.
  evaluator.debugTypeDeep = value => evaluator.debugType(value)
  registerConversions(environment, evaluator.registry)
  environments.set(variables, environment)
  return environment
}

/** Returns an environment with the library's own conversions. */
function baseEnvironment(variables: Variables): Cel.Environment {
  const environment = new (cel().Environment)({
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

/** Only a macro can reach the library's evaluator. */
function evaluatorOf(environment: Cel.Environment): Engine {
  const evaluate = (evaluator: Engine): Engine => evaluator
  const typeCheck = (checker: Engine): unknown => checker.getType('dyn')
  environment.registerFunction('evaluator(ast): dyn', () => ({ async: false, typeCheck, evaluate }))
  return environment.evaluate('evaluator(0)') as Engine
}
