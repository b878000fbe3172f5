import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { format, resolveConfig } from 'prettier'
import { describedMetrics, metricsMarkdown } from '../support/metrics-document.ts'
import { servedMetrics } from '../support/served-metrics.ts'

const document = join(import.meta.dirname, '../../docs/reference/METRICS.md')

describe('docs/reference/METRICS.md', () => {
  let scrape: string

  before(async function () {
    this.timeout(30_000)
    scrape = await servedMetrics()
  })

  it('matches the metrics that a node serves; if not, run npm run references', async () => {
    const options = { ...(await resolveConfig(document)), parser: 'markdown' }
    assert.equal(await readFile(document, 'utf8'), await format(metricsMarkdown(scrape), options))
  })

  it('describes every metric in a sentence, and gives every counter the _total suffix', () => {
    for (const { name, type, help } of describedMetrics(scrape)) {
      assert.match(help, /^\S.*\.$/, name)
      assert.equal(name.endsWith('_total'), type === 'counter', name)
    }
  })
})
