/** Writes the reference pages that are generated from the code, and the Helm chart's list of configuration keys. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { format, resolveConfig } from 'prettier'
import { apiMarkdown } from '../test/support/api-document.ts'
import { commandsMarkdown } from '../test/support/commands-document.ts'
import { configurationMarkdown } from '../test/support/configuration-document.ts'
import { errorsMarkdown } from '../test/support/errors-document.ts'
import { metricsMarkdown } from '../test/support/metrics-document.ts'
import { served } from '../test/support/served-metrics.ts'
import { CHART_SCHEMA, chartSchemaText } from './chart-schema.ts'

const [metrics = '', openApi = ''] = await served('/metrics', '/api/v1/openapi.json')
const pages = {
  'API.md': apiMarkdown(openApi),
  'COMMANDS.md': await commandsMarkdown(),
  'CONFIGURATION.md': configurationMarkdown(),
  'ERRORS.md': errorsMarkdown(),
  'METRICS.md': metricsMarkdown(metrics),
}
for (const [name, markdown] of Object.entries(pages)) {
  const path = join(import.meta.dirname, '../docs/reference', name)
  await writeFile(path, await format(markdown, { ...(await resolveConfig(path)), parser: 'markdown' }))
}
await writeFile(CHART_SCHEMA, await chartSchemaText())
