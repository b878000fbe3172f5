import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'

/** These need Java, so the long tests of the Kafka connectors run them. */
export const KAFKA_EXAMPLES = ['Connectors: lake', 'Mappings: fleet', 'Kafka: lake', 'Kafka source: orders']

export interface Example {
  /** The section's heading, and the connector's name or else the block's language. */
  readonly title: string
  readonly text: string
  /** The paragraph before the block. */
  readonly introduction: string
  readonly connector?: { readonly name: string; readonly type: string } & Record<string, unknown>
}

export const EXAMPLES = ['RULES', 'CONNECTORS', 'SINKS', 'BRIDGES', 'REGIONS']
  .flatMap(examplesOf)
  // test/pipeline/operation.long.test.ts runs this section with a broker process.
  .filter(({ title }) => !title.startsWith('Example: telemetry into PostgreSQL'))

/** Returns the code blocks of a page in docs/use. A block with connectors gives one example for each. */
function examplesOf(page: string): Example[] {
  const parts = readFileSync(join(import.meta.dirname, `../../docs/use/${page}.md`), 'utf8').split('```')
  const examples: Example[] = []
  let heading = ''
  for (let at = 1; at < parts.length; at += 2) {
    const prose = parts[at - 1]!
    heading = [...prose.matchAll(/^#+ (.*)/gm)].at(-1)?.[1] ?? heading
    const [language, ...lines] = parts[at]!.trimEnd().split('\n')
    const block = { text: lines.join('\n'), introduction: prose.trim().split('\n\n').at(-1)! }
    const { connectors } = (language === 'yaml' ? parse(block.text) : {}) as {
      connectors?: NonNullable<Example['connector']>[]
    }
    if (connectors === undefined) examples.push({ ...block, title: `${heading}: ${language || 'shell'}` })
    else
      for (const connector of connectors)
        examples.push({ ...block, title: `${heading}: ${connector.name}`, connector })
  }
  return examples
}
