import { isMap, isScalar } from 'yaml'
import { errorMessage, GrapevineError } from '../../../core/errors.ts'
import type { ConfigKey } from '../config-keys.ts'
import { numbersAsText } from '../config-value.ts'
import { readYamlFile } from './yaml-file.ts'

/** The value of a section written as `{}`. Its presence can matter: `auth.postgres.tls: {}` turns TLS on. */
export const EMPTY_SECTION = Symbol('empty section')

/** One value of a configuration file, with its dotted key. */
export interface FileValue {
  readonly path: string
  readonly value: unknown
  /** Line number, starting at 1. */
  readonly line: number
}

/**
 * Reads a YAML file and flattens the mappings for which `isSection` is true. An empty section is skipped, and any other
 * section that is not a mapping is returned as one value. Throws CONFIG_FILE_UNREADABLE.
 */
export async function readConfigFile(
  file: string,
  keys: readonly ConfigKey[],
  isSection: (path: string) => boolean,
): Promise<FileValue[]> {
  const { document, lines } = await readYamlFile(file, 'configuration file')
  numbersAsText(document, keys)
  const values: FileValue[] = []
  const walk = (node: unknown, path: string, line: number): void => {
    if (isMap(node) && (path === '' || isSection(path))) {
      if (path !== '' && node.items.length === 0) values.push({ path, value: EMPTY_SECTION, line })
      for (const { key, value } of node.items) {
        const name = isScalar(key) ? String(key.value) : String(key)
        const offset = isScalar(key) ? key.range?.[0] : undefined
        walk(
          value,
          path === '' ? name : `${path}.${name}`,
          offset === undefined ? line : lines.linePos(offset).line,
        )
      }
      return
    }
    const value = document.createNode(node).toJS(document) as unknown
    // An empty file, or a section whose keys are all commented out, is null in YAML.
    if (value === null && (path === '' || isSection(path))) return
    values.push({ path, value, line })
  }
  try {
    walk(document.contents, '', 1)
  } catch (error) {
    throw new GrapevineError('CONFIG_FILE_UNREADABLE', `${file} cannot be used: ${errorMessage(error)}`, {
      cause: error,
    })
  }
  return values
}
