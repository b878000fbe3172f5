import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/** Returns the first code block of a documentation page that has this language and contains `text`. */
export function codeBlock(page: string, language: string, text: string): string {
  const blocks = readFileSync(join(import.meta.dirname, '../..', page), 'utf8').split('```')
  const block = blocks.find(one => one.startsWith(`${language}\n`) && one.includes(text))
  if (block === undefined) throw new Error(`${page} has no ${language} block with ${text}`)
  return block.slice(language.length + 1)
}
