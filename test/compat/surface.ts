/**
 * The public surface as lines of text, derived from the product's commands, configuration schema, OpenAPI document,
 * exports, metrics and log events. `promises` are the items that must not be removed. `demands` are required inputs, which must not be
 * added to an existing command or route. `values` are the choices, booleans and numeric bounds that configuration keys accept.
 */
import { join } from 'node:path'
import ts from 'typescript'
import type { Argv, CommandModule, Options } from 'yargs'
import { z } from 'zod'
import { addCommands } from '../../cli/commands/all-commands.ts'
import { configKeys, type ConfigKey } from '../../src/config/config-keys.ts'
import { errorCodes } from '../../core/errors.ts'
import { logEvents } from '../support/log-events.ts'
import { describedMetrics } from '../support/metrics-document.ts'

/** Events whose condition cannot occur any more. Their ids must not be reused. */
const RETIRED_EVENTS = [
  'connector.awaiting-upgrade',
  'node.waiting-for-failover',
  'replica.newer',
  'storage.payloads-unshared',
  'storage.unsharing-payloads',
  'webhook.loss-save-failed',
  'webhook.lost-at-shutdown',
  'webhook.lost-in-crash',
]

export interface Surface {
  readonly promises: readonly string[]
  readonly demands: readonly Demand[]
  readonly values: Readonly<Record<string, readonly unknown[]>>
}

interface Demand {
  readonly of: string
  readonly what: string
}

/** Describes this tree's public interface. `openApi` and `metrics` must come from a node running this tree. */
export async function currentSurface(openApi: OpenApi, metrics: string): Promise<Surface> {
  const lines = new Lines()
  await describeCommands(lines)
  describeRoutes(lines, openApi)
  describeExports(lines)
  describeMetrics(lines, metrics)
  for (const event of [...logEvents(), ...RETIRED_EVENTS]) lines.promise(`log event ${event}`)
  const values = Object.fromEntries(configKeys().map(key => [key.path, valuesOf(key)]))
  return { promises: lines.promises, demands: lines.demands, values }
}

/**
 * Returns the public commands with their arguments and flags, such as `command drain --rate TEXT`. Flags that set configuration keys are
 * not listed individually.
 */
export async function currentCommands(): Promise<readonly string[]> {
  const lines = new Lines()
  await describeCommands(lines)
  return lines.promises
}

/** Returns one line per incompatibility with `released`: a removed item, a new required input or a rejected value. */
export function losses(released: Surface, current: Surface): string[] {
  const promises = new Set(current.promises)
  const demanded = new Set(released.demands.map(demandLine))
  const known = new Set(released.promises)
  const keys = new Map(configKeys().map(key => [key.path, key]))
  return [
    ...released.promises.filter(line => !promises.has(line)).map(line => `gone: ${line}`),
    ...current.demands
      .filter(demand => known.has(demand.of) && !demanded.has(demandLine(demand)))
      .map(demand => `demanded anew: ${demandLine(demand)}`),
    ...Object.entries(released.values).flatMap(([path, values]) => {
      const key = keys.get(path)
      if (key === undefined) return [`gone: configuration key ${path}`]
      return values
        .filter(value => !key.schema.safeParse(value).success)
        .map(value => `refused: configuration ${path}: ${JSON.stringify(value)}`)
    }),
  ]
}

function demandLine({ of, what }: Demand): string {
  return `${of} ${what}`
}

class Lines {
  readonly promises: string[] = []
  readonly demands: Demand[] = []

  promise(...lines: readonly string[]): void {
    this.promises.push(...lines)
  }

  /** Records `what` (a flag or field, say) under the command or route `of`. `isDemanded` marks a required input. */
  add(of: string, what: string, isDemanded: boolean): void {
    this.promises.push(`${of} ${what}`)
    if (isDemanded) this.demands.push({ of, what })
  }
}

function valuesOf({ kind, choices, schema }: ConfigKey): readonly unknown[] {
  if (choices !== undefined) return choices
  if (kind === 'boolean') return [false, true]
  if (kind !== 'number') return []
  const { minimum, maximum } = z.toJSONSchema(schema, { io: 'input' })
  return [minimum, maximum].filter(bound => bound !== undefined)
}

/** Records the public commands with their arguments and flags, by passing their builders a fake yargs instance. */
async function describeCommands(lines: Lines): Promise<void> {
  const commands: { readonly parent: string; readonly module: CommandModule }[] = []
  const keys = new Set(configKeys().map(({ path }) => path))

  const recorder = (of: string): Argv => {
    const flag = (name: string, options: Options): void => {
      const kind = options.type === 'boolean' ? '' : ' TEXT'
      lines.add(of, `--${name}${kind}`, options.demandOption === true)
      for (const choice of options.choices ?? []) lines.promise(`${of} --${name} ${String(choice)}`)
      for (const alias of [options.alias ?? []].flat()) lines.promise(`${of} --${alias}${kind}`)
    }
    const record: Record<string, (...args: never[]) => unknown> = {
      command: (command: CommandModule | string, describe?: string, builder?: CommandModule['builder']) => {
        const module = typeof command === 'string' ? { command, describe, builder, handler() {} } : command
        commands.push({ parent: of, module })
      },
      option: flag,
      options: (all: Readonly<Record<string, Options>>) => {
        const hasEveryKey = [...keys].every(key => key in all)
        if (hasEveryKey) lines.promise(`${of} --<every configuration key>`)
        for (const [name, options] of Object.entries(all))
          if (!hasEveryKey || !keys.has(name)) flag(name, options)
      },
    }
    const proxy: unknown = new Proxy(record, {
      get: (_, name: string) => {
        // The recorder must not look like a promise when an async builder returns it.
        if (name === 'then') return undefined
        return (...args: never[]) => {
          record[name]?.(...args)
          return proxy
        }
      },
    })
    return proxy as Argv
  }

  await addCommands(recorder('command'))
  for (const { parent, module } of commands) {
    const { command, aliases = [], describe, builder } = module
    const isInternal = describe === false
    if (isInternal) continue
    const [name = '', ...positionals] = String(command).split(' ')
    for (const alias of [aliases].flat())
      commands.push({
        parent,
        module: { ...module, command: [alias, ...positionals].join(' '), aliases: [] },
      })
    const path = `${parent} ${name}`
    lines.promise(path)
    for (const [index, positional] of positionals.entries())
      lines.add(path, `argument ${index + 1}`, positional.startsWith('<'))
    // The builder appends its subcommands to `commands`, so that this loop visits them too.
    if (typeof builder === 'function') await builder(recorder(path))
  }
}

/** The parts of an OpenAPI document that are compared. */
export interface OpenApi {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>
}

interface Operation {
  readonly parameters?: readonly { readonly name: string; readonly required?: boolean }[]
  readonly requestBody?: { readonly content: Content }
  readonly responses?: Readonly<Record<string, { readonly content?: Content }>>
}

type Content = Readonly<Record<string, { readonly schema: JsonSchema }>>

interface JsonSchema {
  readonly type?: string
  readonly nullable?: boolean
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly required?: readonly string[]
  readonly items?: JsonSchema
  readonly additionalProperties?: JsonSchema | boolean
}

/** Records each route with its inputs and 2xx response fields. With --json, most admin commands print these responses. */
function describeRoutes(lines: Lines, { paths }: OpenApi): void {
  for (const [path, operations] of Object.entries(paths)) {
    for (const [method, { parameters = [], requestBody, responses = {} }] of Object.entries(operations)) {
      const route = `route ${method.toUpperCase()} ${path}`
      lines.promise(route)
      for (const { name, required = false } of parameters) lines.add(route, `parameter ${name}`, required)
      const body = requestBody?.content['application/json']?.schema
      for (const name of Object.keys(body?.properties ?? {}))
        lines.add(route, `body ${name}`, body?.required?.includes(name) === true)
      for (const [status, { content }] of Object.entries(responses)) {
        if (!status.startsWith('2')) continue
        lines.promise(`${route} answers ${status}`)
        const schema = content?.['application/json']?.schema
        if (schema !== undefined) lines.promise(...fieldsOf(`${route} answers`, schema))
      }
    }
  }
}

function fieldsOf(at: string, schema: JsonSchema): string[] {
  const { type = 'anything', nullable = false, properties = {}, items, additionalProperties } = schema
  const line = `${at} (${type}${nullable ? ' or null' : ''})`
  return [
    line,
    ...Object.entries(properties).flatMap(([name, inner]) => fieldsOf(`${at} .${name}`, inner)),
    ...(items === undefined ? [] : fieldsOf(`${at} []`, items)),
    ...(typeof additionalProperties === 'object' ? fieldsOf(`${at} .*`, additionalProperties) : []),
  ]
}

/** Records the exported names (types included), the members of exported interfaces, and the error codes. */
function describeExports(lines: Lines): void {
  const root = join(import.meta.dirname, '../..')
  const entry = join(root, 'src/grapevine.ts')
  const { config } = ts.readConfigFile(join(root, 'tsconfig.json'), file => ts.sys.readFile(file)) as {
    config: object
  }
  const { options } = ts.parseJsonConfigFileContent({ ...config, include: [], files: [entry] }, ts.sys, root)
  const program = ts.createProgram([entry], { ...options, incremental: false })
  const checker = program.getTypeChecker()
  const source = program.getSourceFile(entry)
  const module = source && checker.getSymbolAtLocation(source)
  if (module === undefined) throw new Error(`${entry} exports nothing`)
  for (const exported of checker.getExportsOfModule(module)) {
    const name = `export ${exported.name}`
    lines.promise(name)
    const symbol =
      (exported.flags & ts.SymbolFlags.Alias) === 0 ? exported : checker.getAliasedSymbol(exported)
    if ((symbol.flags & ts.SymbolFlags.Interface) === 0) continue
    for (const member of checker.getDeclaredTypeOfSymbol(symbol).getProperties())
      lines.promise(`${name}.${member.name}`)
  }
  for (const code of Object.keys(errorCodes)) lines.promise(`error code ${code}`)
}

function describeMetrics(lines: Lines, scrape: string): void {
  for (const { name, type, labels } of describedMetrics(scrape)) {
    lines.promise(`metric ${name} (${type})`)
    for (const [label, values] of labels)
      for (const value of values) lines.promise(`metric ${name} {${label}="${value}"}`)
  }
}
