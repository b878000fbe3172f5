import type { z } from 'zod'
import { configError, type GrapevineError } from '../../core/errors.ts'
import { crossFieldFaults } from './cross-field-rules.ts'
import type { ConfigFault } from './listener-rules.ts'
import { configSchema, type NodeConfig, type NodeConfigInput } from './schema.ts'

/**
 * Builds a complete configuration from the keys that an embedding program sets and the defaults. Files, environment
 * variables and flags are not read. Throws CONFIG_INVALID with one line per fault, each with its key. `createNode`
 * checks whether any client can connect, because only it knows the `authenticate` hook.
 */
export function parseConfig(input: NodeConfigInput): NodeConfig {
  const { data: config, error } = configSchema.safeParse(input)
  if (error !== undefined) throw invalidInput(error.issues.map(faultOf))
  const faults = crossFieldFaults(config, false)
  if (faults.length > 0) throw invalidInput(faults)
  return config
}

/** Throws CONFIG_INVALID if a program has added an unknown key to a parsed configuration, where it would have no effect. */
export function refuseUnknownKeys(config: NodeConfig): void {
  const issues = configSchema.safeParse(config).error?.issues ?? []
  const unknown = issues.filter(({ code }) => code === 'unrecognized_keys')
  if (unknown.length > 0) throw invalidInput(unknown.map(faultOf))
}

function faultOf({ path, message }: z.core.$ZodIssue): ConfigFault {
  return { path: path.join('.'), message }
}

function invalidInput(faults: readonly ConfigFault[]): GrapevineError {
  const lines = faults.map(({ path, message }) => `${path}: ${message}`)
  return configError(['the configuration has errors:', ...lines].join('\n  '))
}
