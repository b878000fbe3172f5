/** The flags of `sim convergence` that set scenario fields. */
import type { Options } from 'yargs'

/** The options have no yargs type: `number` would reject lists, and `string` would be misleading in the help. */
export async function scenarioOptions(): Promise<Record<string, Options>> {
  const { scenarioFields } = await import('../../../sim/convergence/scenario.ts')
  const { flagOf } = await import('../../../sim/parameters.ts')
  const options: Record<string, Options> = {}
  for (const [field, schema] of Object.entries(scenarioFields)) {
    const { items, default: preset, ...single } = schema.toJSONSchema() as ValueSchema
    options[flagOf(field)] = {
      requiresArg: true,
      describe: `${schema.description ?? ''} [${typeText(items ?? single)}]`,
      defaultDescription: String(preset ?? 'none'),
      group:
        items === undefined
          ? 'Settings with one value:'
          : 'Settings that take a list, such as 5,20,80 (each combination is one point):',
    }
  }
  return options
}

/** Returns the scenario fields that were given as flags. */
export async function scenarioFlags(
  argv: Readonly<Record<string, unknown>>,
): Promise<Record<string, unknown>> {
  const { scenarioFields } = await import('../../../sim/convergence/scenario.ts')
  const { flagOf } = await import('../../../sim/parameters.ts')
  const input: Record<string, unknown> = {}
  for (const field of Object.keys(scenarioFields)) {
    const given = argv[flagOf(field)]
    if (given !== undefined) input[field] = scenarioValue(field, given)
  }
  return input
}

/** The parts of a field's JSON Schema that the help shows. */
interface ValueSchema {
  readonly type: string
  readonly items?: ValueSchema
  readonly enum?: readonly string[]
  readonly minimum?: number
  readonly maximum?: number
  readonly default?: string | number | boolean | readonly (string | number)[]
}

function typeText({ type, enum: choices, minimum, maximum }: ValueSchema): string {
  if (choices !== undefined) return choices.join(', ')
  if (maximum !== undefined) return `${type}, ${minimum ?? 'up'} to ${maximum}`
  return type === 'boolean' ? 'true, false' : 'FROM-TO:CUT'
}

/**
 * Parses text from a flag or a file as a number, boolean, list or partition (10-20:zone). Anything else is returned
 * unchanged, for the schema to validate.
 */
export function scenarioValue(field: string, text: unknown): unknown {
  if (typeof text !== 'string') return text
  if (field === 'partition') {
    const [, from, to, cut] = /^([\d.]+)-([\d.]+):([a-z-]+)$/.exec(text) ?? []
    return cut === undefined ? text : { from: Number(from), to: Number(to), cut }
  }
  if (text.includes(',')) return text.split(',').map(part => scenarioValue(field, part.trim()))
  if (text === 'true' || text === 'false') return text === 'true'
  return /^-?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(text) ? Number(text) : text
}
