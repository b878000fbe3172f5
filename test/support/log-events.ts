import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '../..')

/** Returns the `event` ids of all log lines, read from the source code. */
export function logEvents(): Set<string> {
  const ids = globSync('{cli,core,src,coordination,gossip,routing}/**/*.ts', { cwd: root }).flatMap(file => {
    const source = readFileSync(join(root, file), 'utf8')
    if (!/(logger|ClientWarning)\b/i.test(source)) return []
    // A file that uses the type `LogEvent` may have ids outside `event:` fields, so there every string of the form 'a.b' counts.
    const id = /\bLogEvent\b/.test(source) ? /'([a-z-]+\.[a-z-]+)'/g : /\bevent: '([a-z-]+\.[a-z-]+)'(?! \|)/g
    return [...source.matchAll(id)].map(([, event = '']) => event)
  })
  return new Set(ids.sort())
}
