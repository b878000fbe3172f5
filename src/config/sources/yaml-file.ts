import { LineCounter, parseDocument, type Document } from 'yaml'
import { decodeText } from '../../../core/decode-text.ts'
import { errorMessage, GrapevineError, systemErrorCode } from '../../../core/errors.ts'
import { readBounded } from '../read-bounded.ts'
import { sourceFault, treeFault, YAML_BYTES_MAX, type YamlFault } from './yaml-limits.ts'

const FAULTS_MAX = 3

export interface YamlFile {
  readonly document: Document
  /** Maps an offset in the text to its line. */
  readonly lines: LineCounter
}

/** Throws CONFIG_FILE_UNREADABLE if the file cannot be read, is not YAML or exceeds a limit. `what` names the kind of file. */
export async function readYamlFile(file: string, what: string): Promise<YamlFile> {
  let text: string
  try {
    const bytes = await readBounded(file, YAML_BYTES_MAX)
    if (bytes === undefined) throw new Error('it exceeds the size limit of 1 MiB')
    text = withPlainSpaces(decodeText(bytes))
  } catch (error) {
    const reason = systemErrorCode(error) === 'ENOENT' ? 'there is no such file' : errorMessage(error)
    throw new GrapevineError('CONFIG_FILE_UNREADABLE', `cannot read the ${what} ${file}: ${reason}`, {
      cause: error,
    })
  }
  return parseYaml(text, file)
}

/** Throws CONFIG_FILE_UNREADABLE for invalid YAML or an exceeded limit. `name` labels the text in messages. */
export function parseYaml(text: string, name: string): YamlFile {
  const refuse = ({ offset, message }: YamlFault): never => {
    const line = text.slice(0, offset).split('\n').length
    throw new GrapevineError(
      'CONFIG_FILE_UNREADABLE',
      `${name} cannot be used:\n  ${name} line ${line}: ${message}`,
    )
  }
  const excess = sourceFault(text)
  if (excess !== undefined) refuse(excess)
  const lines = new LineCounter()
  // The library's own check for duplicate keys takes quadratic time; `treeFault` replaces it.
  const options = { lineCounter: lines, prettyErrors: false, stringKeys: true, uniqueKeys: false }
  const document = parseDocument(text, options)
  const found = [...document.errors, ...document.warnings]
  // Report only the first error of each line; later ones are usually its consequences.
  found.sort(({ pos: a }, { pos: b }) => a[0] - b[0] || a[1] - b[1])
  const faults = new Map<number, string>()
  for (const { pos, message } of found) {
    const { line } = lines.linePos(pos[0])
    if (!faults.has(line) && faults.size < FAULTS_MAX) faults.set(line, message)
  }
  if (faults.size > 0) {
    const list = Array.from(faults, ([line, message]) => `  ${name} line ${line}: ${message}`)
    throw new GrapevineError('CONFIG_FILE_UNREADABLE', [`${name} is not valid YAML:`, ...list].join('\n'))
  }
  const fault = treeFault(document)
  return fault === undefined ? { document, lines } : refuse(fault)
}

const QUOTED_OR_ODD_SPACE =
  /"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|[\u00a0\u2000-\u200a\u202f\u205f\u3000]|[\u200b\u2060\ufeff]/g

/**
 * Replaces Unicode spaces that YAML does not treat as white space; text copied from web pages often has them. Quoted
 * strings on a single line are kept.
 */
function withPlainSpaces(text: string): string {
  return text.replace(QUOTED_OR_ODD_SPACE, found => {
    if (/^["']/.test(found)) return found
    return /[\u200b\u2060\ufeff]/.test(found) ? '' : ' '
  })
}
