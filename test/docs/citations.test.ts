import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '../..')

function trackedFiles(...patterns: string[]): string[] {
  return execFileSync('git', ['ls-files', ...patterns], { cwd: root, encoding: 'utf8' })
    .trim()
    .split('\n')
}

describe('docs/design/PROTOCOL.md', () => {
  const rules = readFileSync(join(root, 'docs/design/PROTOCOL.md'), 'utf8')
  const numbers = new Set([
    ...[...rules.matchAll(/^## (\d+) /gm)].map(([, number]) => number),
    ...[...rules.matchAll(/\*\*(\d+\.\d+)/g)].map(([, number]) => number),
  ])

  it('contains every section and rule that the code or the documents cite directly after the word PROTOCOL', () => {
    const dangling = trackedFiles('*.ts', '*.js', '*.cjs', '*.md').flatMap(file =>
      [...readFileSync(join(root, file), 'utf8').matchAll(/\bPROTOCOL (\d+(?:\.\d+)?)/g)]
        .filter(([, number]) => !numbers.has(number))
        .map(([citation]) => `${file}: ${citation}`),
    )
    assert.deepEqual(dangling, [])
  })

  it('numbers each rule once, and in order', () => {
    const found = [...rules.matchAll(/\*\*(\d+)\.(\d+)/g)].map(([, section, rule]) => [+section!, +rule!])
    const sorted = found.toSorted(([a, b], [c, d]) => a! - c! || b! - d!)
    assert.deepEqual(found, sorted)
    assert.equal(new Set(found.map(String)).size, found.length)
  })
})

describe('relative links in the documents', () => {
  it('point to existing files', () => {
    const broken = trackedFiles('*.md').flatMap(file => {
      const text = readFileSync(join(root, file), 'utf8').replaceAll(/```.*?```/gs, '')
      return [...text.matchAll(/\]\((?!\w+:)([^)#\s]+)/g)]
        .map(([, target]) => target!)
        .filter(target => !existsSync(join(root, file, '..', target)))
        .map(target => `${file}: ${target}`)
    })
    assert.deepEqual(broken, [])
  })

  it('point from the README only to files in the npm package', () => {
    const { files } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { files: string[] }
    const packed = [...files, 'LICENSE'] // npm always adds LICENSE to a package.
    const targets = [...readFileSync(join(root, 'README.md'), 'utf8').matchAll(/\]\((?!\w+:)([^)#\s]+)/g)]
    const missing = targets
      .map(([, target]) => target!)
      .filter(target => !packed.some(entry => target === entry || target.startsWith(`${entry}/`)))
    assert.deepEqual(missing, [])
  })
})
