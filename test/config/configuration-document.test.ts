import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { format, resolveConfig } from 'prettier'
import { configurationMarkdown } from '../support/configuration-document.ts'

const document = join(import.meta.dirname, '../../docs/reference/CONFIGURATION.md')

describe('docs/reference/CONFIGURATION.md', () => {
  it('matches the schema; if not, run npm run references', async () => {
    const options = { ...(await resolveConfig(document)), parser: 'markdown' }
    assert.equal(await readFile(document, 'utf8'), await format(configurationMarkdown(), options))
  })
})
