import { configError } from '../../core/errors.ts'
import { crossFieldFaults } from './cross-field-rules.ts'
import { addFormerNames, withCurrentNames, type FormerConfig, type FormerInput } from './renamed-keys.ts'
import { configSchema, type NodeConfig, type NodeConfigInput } from './schema.ts'

/** The input of `parseConfig`: every key is optional. */
export type ConfigInput = NodeConfigInput & FormerInput
export type ParsedConfig = NodeConfig & FormerConfig

/**
 * Builds a complete configuration from the keys that an embedding program sets and the defaults. Files, environment
 * variables and flags are not read. Throws CONFIG_INVALID with one line per fault, each with its key. `createNode`
 * checks whether any client can connect, because only it knows the `authenticate` hook.
 */
export function parseConfig(input: ConfigInput): ParsedConfig {
  const faults: string[] = []
  const report = (path: string, message: string): void => void faults.push(`${path}: ${message}`)
  const { data: config, error } = configSchema.safeParse(withCurrentNames(input, '', report))
  if (error === undefined)
    for (const { path, message } of crossFieldFaults(config, false)) report(path, message)
  else for (const { path, message } of error.issues) report(path.join('.'), message)
  if (faults.length > 0) throw configError(['the configuration has errors:', ...faults].join('\n  '))
  addFormerNames(config)
  return config as ParsedConfig
}
