import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { fileURLToPath } from 'node:url'
import { readYamlFile } from '../../../src/config/sources/yaml-file.ts'
import { configError, GrapevineError } from '../../../core/errors.ts'
import { scenarioValue } from './scenario-options.ts'
import { isMapping } from '../../../core/json-value.ts'

const shipped = fileURLToPath(new URL('../../../sim/scenarios/', import.meta.url))

export async function scenarioNames(): Promise<readonly string[]> {
  return (await readdir(shipped)).map(name => name.replace('.yaml', ''))
}

/**
 * Reads a scenario from a YAML file, or a built-in one by name. Throws CONFIG_FILE_UNREADABLE if it is missing or
 * invalid YAML, and CONFIG_INVALID if it is not a mapping.
 */
export async function readScenario(nameOrFile: string): Promise<Record<string, unknown>> {
  const isName = /^[a-z0-9-]+$/.test(nameOrFile)
  const file = isName ? `${shipped}${nameOrFile}.yaml` : nameOrFile
  if (isName && !existsSync(file)) {
    const names = (await scenarioNames()).join(', ')
    throw new GrapevineError(
      'CONFIG_FILE_UNREADABLE',
      `unknown scenario ${nameOrFile}; choose one of ${names}, or give a file: ./${nameOrFile}.yaml`,
    )
  }
  const { document } = await readYamlFile(file, 'scenario')
  const content = (document.toJS() ?? {}) as unknown
  if (!isMapping(content))
    throw configError(`${file}: expected a mapping of scenario fields, such as nodes: 20`)
  return Object.fromEntries(
    Object.entries(content).map(([field, value]) => [field, scenarioValue(field, value)]),
  )
}
