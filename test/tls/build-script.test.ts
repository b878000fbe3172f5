import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'

describe('npm run build:native', () => {
  it('says in one line that Rust is missing and optional', () => {
    const script = join(import.meta.dirname, '../../scripts/native.ts')
    const { status, stderr } = spawnSync(process.execPath, [script, 'build'], {
      env: { PATH: '' },
      encoding: 'utf8',
    })
    assert.match(stderr, /^The native TLS engine needs Rust.*also runs without it.*\n$/)
    assert.equal(status, 1)
  })
})
