import type { Argv, CommandModule } from 'yargs'
import { Document, stringify } from 'yaml'
import { configKeys, valueAt } from '../../src/config/config-keys.ts'
import { withoutSecrets } from '../../src/config/config-value.ts'
import {
  invalidConfig,
  loadConfig,
  resolveConfig,
  type ResolvedConfig,
} from '../../src/config/load-config.ts'
import { GrapevineError } from '../../core/errors.ts'
import { addConfigFlags, configSources } from '../config-flags.ts'
import { COMMAND_MISSING, say } from '../errors.ts'
import { withStoredNodeId } from '../stored-node-id.ts'
import { CONFIG_OPTION, defineCommand, JSON_OPTION, requiredText } from '../define-command.ts'
import { io, print, printResult, setExitCode } from '../io.ts'
import { commandLogger } from '../command-logger.ts'

const checkCommand = defineCommand({
  command: 'check <file>',
  describe: 'Validate a configuration file and the files it refers to, listing every error',
  builder: (yargs, isHelpWanted) =>
    withCommon(yargs, isHelpWanted).positional('file', requiredText('configuration file (YAML)')),
  handler: async argv => {
    try {
      const { config, origins } = await loadConfig(configSources(argv.file, argv))
      const { fileFaults } = await import('../../src/node/wiring/file-faults.ts')
      const faults = await fileFaults(config, commandLogger({ level: 'info', format: config.log.format }))
      if (faults.length > 0) throw invalidConfig(faults)
      if (origins.get('routing.mode') !== 'default')
        say(
          `routing.mode applies only to a new cluster; to switch an existing one, run grapevine mode set ${config.routing.mode}`,
        )
    } catch (error) {
      if (!argv.json || !(error instanceof GrapevineError)) throw error
      const [title, ...details] = error.message.split('\n').map(line => line.trim())
      print(JSON.stringify({ ok: false, code: error.code, faults: details.length > 0 ? details : [title] }))
      setExitCode(2)
      return
    }
    print(argv.json ? JSON.stringify({ ok: true, faults: [] }) : `${argv.file} is valid`)
  },
})

const printCommand = defineCommand({
  command: 'print',
  describe: 'Show the effective configuration, and where each value comes from',
  builder: (yargs, isHelpWanted) => withCommon(yargs, isHelpWanted).option('config', CONFIG_OPTION),
  handler: async argv => {
    const resolved = await resolveConfig(configSources(argv.config, argv)).then(withStoredNodeId)
    const values = effectiveValues(resolved)
    printResult(argv, { values, faults: resolved.crossFaults }, () => asYaml(values))
    if (argv.json) return
    for (const fault of resolved.crossFaults) say(`would not start: ${fault}`)
  },
})

const fromMosquittoCommand = defineCommand({
  command: 'from-mosquitto <file>',
  describe: 'Convert a mosquitto.conf to YAML; fails if the result would allow more access than Mosquitto',
  builder: yargs => yargs.positional('file', requiredText('a mosquitto.conf')),
  handler: async ({ file }) => {
    const { readConf } = await import('../../src/config/mosquitto/conf-files.ts')
    const { convertConf } = await import('../../src/config/mosquitto/convert.ts')
    const { aclFileFault } = await import('../../src/auth/acl-file.ts')
    const { values, notes } = await convertConf(await readConf(file), aclFileFault)
    const document = new Document({}, { aliasDuplicateObjects: false })
    for (const [path, value] of values) document.setIn(path.split('.'), value)
    io().stdout.write(document.toString())
    for (const note of notes) say(note)
  },
})

export const configCommand: CommandModule = {
  command: 'config',
  describe: 'Check or show the configuration',
  builder: yargs =>
    yargs
      .command(checkCommand)
      .command(printCommand)
      .command(fromMosquittoCommand)
      .demandCommand(1, COMMAND_MISSING),
  handler: () => undefined,
}

function withCommon<T>(yargs: Argv<T>, isHelpWanted: boolean): Argv<T & { json: boolean }> {
  return addConfigFlags(yargs, isHelpWanted).option('json', JSON_OPTION)
}

interface EffectiveValue {
  readonly value: unknown
  readonly origin: string
}

function effectiveValues({ config, origins }: ResolvedConfig): Record<string, EffectiveValue> {
  return Object.fromEntries(
    configKeys().map(key => {
      const { path } = key
      const value = withoutSecrets(key, valueAt(config, path)) ?? null
      return [path, { value, origin: origins.get(path) ?? 'default' }]
    }),
  )
}

/** Renders the values as a YAML configuration file, with each value's origin as a comment. */
function asYaml(values: Record<string, EffectiveValue>): string {
  const lines: string[] = []
  let open: readonly string[] = []
  for (const [path, { value, origin }] of Object.entries(values)) {
    const sections = path.split('.')
    const name = sections.pop() ?? path
    sections.forEach((section, depth) => {
      if (open[depth] !== section || open.slice(0, depth).some((outer, index) => outer !== sections[index])) {
        lines.push(`${'  '.repeat(depth)}${section}:`)
      }
    })
    open = sections
    const text =
      value === null ? '' : ` ${stringify(value, { collectionStyle: 'flow', lineWidth: 0 }).trim()}`
    const line = `${'  '.repeat(sections.length)}${value === null ? '# ' : ''}${name}:${text}`
    lines.push(`${line.padEnd(50)} # ${origin}`)
  }
  return lines.join('\n')
}
