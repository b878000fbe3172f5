/** Adds the conversions that the CEL library lacks, and replaces those that lose digits or accept invalid input. */
import { isUtf8 } from 'node:buffer'
import type { Environment } from '@marcbachmann/cel-js'
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { cel, type Registry } from './cel-library.ts'
import { ExactNumber, scaled } from './exact-number.ts'
import { Duration, Timestamp } from './time-values.ts'

type Double = number | ExactNumber
type Time = Timestamp | Duration

const CONVERSIONS: Readonly<Record<string, (value: never, unit: string) => unknown>> = {
  'int(double): int': doubleToInt,
  'int(string): int': (text: string) => toInt(parseInteger(text)),
  'int(uint): int': ({ value }: { value: bigint }) => toInt(value),
  'int(timestamp): int': (time: Timestamp) => time.toEpoch('s'),
  'uint(double): uint': (value: Double) => new (cel().UnsignedInt)(Number(value) < 0 ? -1n : truncate(value)),
  'uint(string): uint': (text: string) => new (cel().UnsignedInt)(parseInteger(text)),
  'double(double): double': Number,
  'double(string): double': parseDouble,
  'string(bytes): string': decodeUtf8,
  'string(timestamp): string': String,
  'string(duration): string': String,
  'bytes(string): bytes': (text: string) => Buffer.from(wellFormed(text)),
  'fromBase64(string): bytes': fromBase64,
  'fromHex(string): bytes': fromHex,
  'duration(string): duration': (text: string) => Duration.parse(text),
  'duration(duration): duration': (duration: Duration) => duration,
  'timestamp(string): timestamp': (text: string) => Timestamp.parse(text),
  'timestamp(timestamp): timestamp': (time: Timestamp) => time,
  'timestamp(int): timestamp': (seconds: bigint) => Timestamp.fromEpoch(seconds),
  'timestamp(double): timestamp': (seconds: Double) => Timestamp.fromEpoch(seconds),
  'timestamp(int, string): timestamp': (count: bigint, unit) => Timestamp.fromEpoch(count, unit),
  'timestamp(double, string): timestamp': (count: Double, unit) => Timestamp.fromEpoch(count, unit),
  'timestamp(string, string): timestamp': (count: string, unit) => Timestamp.fromEpoch(count, unit),
  'epoch(timestamp, string): int': (time: Timestamp, unit) => toInt(time.toEpoch(unit)),
}

const TIME_ARITHMETIC: Readonly<Record<string, (a: Time, b: Time) => Time>> = {
  'timestamp + duration: timestamp': (a, b) => new Timestamp(a.nanos + b.nanos),
  'duration + timestamp: timestamp': (a, b) => new Timestamp(a.nanos + b.nanos),
  'timestamp - duration: timestamp': (a, b) => new Timestamp(a.nanos - b.nanos),
  'timestamp - timestamp: duration': (a, b) => new Duration(a.nanos - b.nanos),
  'duration + duration: duration': (a, b) => new Duration(a.nanos + b.nanos),
  'duration - duration: duration': (a, b) => new Duration(a.nanos - b.nanos),
}

const TIME_COMPARISONS: Readonly<Record<string, (a: Time, b: Time) => boolean>> = {
  '==': (a, b) => a.nanos === b.nanos,
  '<': (a, b) => a.nanos < b.nanos,
  '<=': (a, b) => a.nanos <= b.nanos,
  '>': (a, b) => a.nanos > b.nanos,
  '>=': (a, b) => a.nanos >= b.nanos,
}

export function registerConversions(environment: Environment, registry: Registry): void {
  registry.objectTypesByConstructor.set(ExactNumber, { type: registry.getType('double') })
  registerTimeTypes(environment, registry)
  for (const [signature, convert] of Object.entries(CONVERSIONS)) {
    // The library refuses a second overload with the same parameters, so its own is removed first.
    const [call = '', name = ''] = /^(\w+)\(.*\)/.exec(signature) ?? []
    const overloads = registry.functionCandidates(false, name, 1)
    overloads.declarations = overloads.declarations.filter(other => !other.signature.startsWith(call))
    environment.registerFunction(signature, convert as (...values: unknown[]) => unknown)
  }
}

/** Throws for half of a surrogate pair, which JSON can escape, but which UTF-8 would replace with U+FFFD. */
export function wellFormed(text: string): string {
  if (!text.isWellFormed()) throw new Error('a string is not valid Unicode')
  return text
}

/** The library's own timestamp is a `Date`, which has only milliseconds. */
function registerTimeTypes(environment: Environment, registry: Registry): void {
  const protobuf: Record<string, unknown> = {}
  for (const [type, ctor] of Object.entries({ timestamp: Timestamp, duration: Duration })) {
    environment.registerType(type, { ctor, fields: {} })
    protobuf[ctor.name] = registry.objectTypesByConstructor.get(ctor)?.typeType
    for (const [operator, compare] of Object.entries(TIME_COMPARISONS))
      environment.registerOperator(`${type} ${operator} ${type}`, compare)
  }
  for (const [signature, compute] of Object.entries(TIME_ARITHMETIC))
    environment.registerOperator(signature, compute)
  registry.deleteVariable('google')
  environment.registerConstant('google', 'map<string, map<string, type>>', { protobuf })
}

function toInt(value: bigint): bigint {
  if (BigInt.asIntN(64, value) !== value) throw new Error('the number is outside the range of int')
  return value
}

/** CEL excludes -2^63, to which smaller numbers round. An `ExactNumber` was not rounded, so it may have that value. */
function doubleToInt(value: Double): bigint {
  if (value === -(2 ** 63)) throw new Error('the number is outside the range of int')
  return toInt(truncate(value))
}

function truncate(value: Double): bigint {
  if (value instanceof ExactNumber) return scaled(String(value), 0)
  if (!Number.isFinite(value)) throw new Error('a number is not finite')
  return BigInt(Math.trunc(value))
}

function parseInteger(text: string): bigint {
  if (!/^[+-]?\d{1,64}$/.test(text)) throw new Error('the string is not a decimal integer')
  return BigInt(text)
}

function parseDouble(text: string): number {
  if (/^[+-]?inf(inity)?$/i.test(text)) return text.startsWith('-') ? -Infinity : Infinity
  if (/^nan$/i.test(text)) return NaN
  const value = Number(text)
  if (text === '' || text !== text.trim() || Number.isNaN(value))
    throw new Error('the string is not a number')
  if (!Number.isFinite(value)) throw new Error('the number is outside the range of double')
  return value
}

function decodeUtf8(bytes: Uint8Array): string {
  if (!isUtf8(bytes)) throw new Error('the bytes are not UTF-8')
  return asBuffer(bytes).toString()
}

/** `Buffer.from` alone would skip invalid characters. */
function fromBase64(text: string): Buffer {
  const [, digits] = /^([\w+/-]*)={0,2}$/.exec(text) ?? []
  if (digits === undefined || digits.length % 4 === 1) throw new Error('the string is not base64')
  return Buffer.from(digits, 'base64')
}

function fromHex(text: string): Buffer {
  if (text.length % 2 === 1 || /[^\da-f]/i.test(text)) throw new Error('the string is not hexadecimal')
  return Buffer.from(text, 'hex')
}
