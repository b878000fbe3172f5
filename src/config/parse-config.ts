import { GrapevineError } from '../../core/errors.ts'
import { crossFieldFaults } from './cross-field-rules.ts'
import { configSchema, type NodeConfig, type NodeConfigInput } from './schema.ts'

/**
 * Builds a complete configuration from the keys that an embedding program sets and the defaults. Files, environment
 * variables and flags are not read. Throws CONFIG_INVALID with one line per fault, each with its key. `createNode`
 * checks whether any client can connect, because only it knows the `authenticate` hook.
 */
export function parseConfig(input: NodeConfigInput): NodeConfig {
  const parsed = configSchema.safeParse(input)
  const faults = parsed.success
    ? crossFieldFaults(parsed.data, false).map(({ path, message }) => `${path}: ${message}`)
    : parsed.error.issues.map(({ path, message }) => `${path.join('.')}: ${message}`)
  if (parsed.success && faults.length === 0) return parsed.data
  throw new GrapevineError('CONFIG_INVALID', ['the configuration has errors:', ...faults].join('\n  '))
}
