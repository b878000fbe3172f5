import assert from 'node:assert/strict'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'

const root = join(import.meta.dirname, '../..')

/** Returns the broker's TypeScript source code as one string. */
async function sources(): Promise<string> {
  const files: string[] = []
  for (const folder of ['cli', 'core', 'src', 'coordination', 'gossip', 'routing']) {
    for (const name of await readdir(join(root, folder), { recursive: true })) {
      if (name.endsWith('.ts')) files.push(await readFile(join(root, folder, name), 'utf8'))
    }
  }
  return files.join('\n')
}

describe('docs/operate/RUNBOOK.md', () => {
  let text: string

  before(async () => {
    text = await readFile(join(root, 'docs/operate/RUNBOOK.md'), 'utf8')
  })

  it('names only metrics that docs/reference/METRICS.md lists', async () => {
    const served = await readFile(join(root, 'docs/reference/METRICS.md'), 'utf8')
    const names = new Set(text.match(/`(grapevine|nodejs)_[a-z0-9_]+`/g))
    assert.ok(names.size > 15)
    for (const name of names) assert.ok(served.includes(name), name)
  })

  it('names only readiness checks that exist', async () => {
    const code = await sources()
    const checks = [...text.matchAll(/\bcheck `([a-z]+)`/g)].map(([, name = '']) => name)
    assert.ok(checks.length > 3)
    for (const name of checks) assert.ok(code.includes(`name: '${name}'`), name)
  })
})
