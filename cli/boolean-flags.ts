/** Parses the values of boolean flags. yargs alone reads any value other than `true`, such as `yes`, as false. */
import { BOOLEAN_FORMS, parseBoolean } from '../src/config/config-value.ts'
import { UsageError } from './errors.ts'

/** Rewrites `--auth.anonymous yes` as `--auth.anonymous=yes`. Applies only to dotted flags, which all accept a value. */
export function joinBooleanValues(args: readonly string[]): string[] {
  const joined: string[] = []
  for (const arg of args) {
    const flag = joined.at(-1) ?? ''
    const isValue = /^--\w+\.[\w.]+$/.test(flag) && parseBoolean(arg) !== undefined && !joined.includes('--')
    joined.push(isValue ? `${joined.pop()}=${arg}` : arg)
  }
  return joined
}

/** Corrects the boolean flags in `argv` that `args` gives as `--flag=VALUE`. Throws a UsageError for an invalid value. */
export function applyBooleanValues(args: readonly string[], argv: Record<string, unknown>): void {
  // The last occurrence of a flag wins.
  const values = new Map<string, string | undefined>()
  for (const arg of args) {
    const [, name, text] = /^--(?:no-)?([^=]+)(?:=(.*))?$/s.exec(arg) ?? []
    if (name !== undefined) values.set(name, text)
  }
  for (const [name, text] of values) {
    if (text === undefined || typeof argv[name] !== 'boolean') continue
    argv[name] = parseBoolean(text)
    if (argv[name] === undefined) throw new UsageError(`--${name} must be ${BOOLEAN_FORMS}, got "${text}"`)
  }
}
