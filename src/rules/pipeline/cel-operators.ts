/** Adjusts the syntax nodes of an expression where the CEL library is too strict, or does not know `ExactNumber`. */
import type { ASTNode } from '@marcbachmann/cel-js'
import { cel, nodesOf, type Engine, type SyntaxNode } from './cel-library.ts'
import { ExactNumber } from './exact-number.ts'
import { isPlainObject } from './scope.ts'
import { Duration, Timestamp } from './time-values.ts'

/** Allows null as an alternative to any type, and indexes within `has`. Call it before the type check. */
export function relaxTypes(node: SyntaxNode): void {
  if (node.op === '?:') node.args.slice(1).forEach(allowNull)
  if (node.op === 'rcall' && node.args[0] === 'orValue') node.args[2].forEach(allowNull)
  if (node.op !== 'call' || node.args[0] !== 'has' || node.args[1].length !== 1) return
  const [field] = node.args[1]
  if (field?.op !== '.' && field?.op !== '[]') return
  if (nodesOf(field).every(({ op }) => op === '.' || op === '.?' || op === 'id')) return
  const [container, key] = field.args
  node.setMeta('macro', {
    typeCheck(checker: Engine, _macro: unknown, context: unknown) {
      checker.check(field, context)
      return checker.getType('bool')
    },
    evaluate(evaluator: Engine, _macro: unknown, context: unknown) {
      const name = typeof key === 'string' ? key : evaluator.run(key, context)
      return evaluator.optionalType
        .field(evaluator.run(container, context), name, field, evaluator)
        .hasValue()
    },
  })
}

function allowNull(node: ASTNode): void {
  if (node.op === 'value' && node.args === null)
    (node as SyntaxNode).setMeta('check', (checker: Engine) => checker.getType('dyn'))
}

/** Makes a comparison of two integers use all their digits. Call it after the type check. */
export function compareExactly(node: SyntaxNode): void {
  const { op, handle } = node
  if (op === '==') node.handle = isEqual
  else if (op === '!=') node.handle = (a, b) => !isEqual(a, b)
  else if (op === 'in')
    node.handle = (a, b, self, evaluator) =>
      Array.isArray(b) ? b.some(item => isEqual(a, item)) : handle(a, b, self, evaluator)
  else if (['<', '<=', '>', '>='].includes(op))
    node.handle = (a, b, self, evaluator) => handle(comparable(a, b), comparable(b, a), self, evaluator)
}

/** Converts a boxed number to a primitive one. Next to a double, an `ExactNumber` is rounded to a double too. */
function comparable(value: unknown, other: unknown): unknown {
  if (typeof value !== 'object') return value
  if (value instanceof ExactNumber)
    return typeof other === 'number' ? Number(value) : (value.integer ?? Number(value))
  return value instanceof cel().UnsignedInt ? value.value : value
}

function isEqual(left: unknown, right: unknown): boolean {
  const a = comparable(left, right)
  const b = comparable(right, left)
  if (a === b) return true
  if (typeof a === 'bigint') return Number.isInteger(b) && a === BigInt(b as number)
  if (typeof b === 'bigint') return isEqual(b, a)
  if (typeof a !== 'object' || typeof b !== 'object') return false
  if (Array.isArray(a))
    return Array.isArray(b) && a.length === b.length && a.every((item, at) => isEqual(item, b[at]))
  if (a instanceof Uint8Array) return b instanceof Uint8Array && Buffer.compare(a, b) === 0
  if (a instanceof Timestamp) return b instanceof Timestamp && a.nanos === b.nanos
  if (a instanceof Duration) return b instanceof Duration && a.nanos === b.nanos
  if (!isMap(a) || !isMap(b)) return false
  return sizeOf(a) === sizeOf(b) && keysOf(a).every(key => isEqual(valueOf(a, key), valueOf(b, key)))
}

type CelMap = Map<string, unknown> | Record<string, unknown>

function isMap(value: unknown): value is CelMap {
  return value instanceof Map || isPlainObject(value)
}

function sizeOf(map: CelMap): number {
  return map instanceof Map ? map.size : Object.keys(map).length
}

function keysOf(map: CelMap): string[] {
  return map instanceof Map ? [...map.keys()] : Object.keys(map)
}

function valueOf(map: CelMap, key: string): unknown {
  if (map instanceof Map) return map.get(key)
  return Object.hasOwn(map, key) ? map[key] : undefined
}
