import yargs, { type Argv } from 'yargs'
import { packageVersion } from '../src/config/package-version.ts'
import { applyBooleanValues, joinBooleanValues } from './boolean-flags.ts'
import { explainUsage } from './explain-usage.ts'
import { PARSER_CONFIGURATION } from './define-command.ts'
import { systemErrorCode } from '../core/errors.ts'
import { keepingAlive } from '../src/system/keep-alive.ts'
import { COMMAND_MISSING, reportError, UsageError } from './errors.ts'
import { io, print, setExitCode, withIo, type CommandIo } from './io.ts'
import { addCommands } from './commands/all-commands.ts'
import { markOperands, withMarkedOperands } from './operands.ts'
import { overview, USAGE } from './overview.ts'

const HELP_COLUMNS_MAX = 140

/** Runs a command line and exits with 0 on success, 1 on failure, 2 on a usage or configuration error, or 130 if interrupted. */
export async function main(args: readonly string[]): Promise<void> {
  let unwritten: Error | undefined
  process.stdout.on('error', error => {
    // A closed pipe (`grapevine status | head -1`) is not an error.
    if (systemErrorCode(error) !== 'EPIPE') unwritten ??= error
  })
  process.stderr.on('error', () => undefined)
  let exitCode = await execute(args)
  const end = (): never => {
    if (unwritten !== undefined && exitCode === 0)
      exitCode = reportError(new Error(`the output could not be written completely: ${unwritten.message}`))
    process.exit(exitCode)
  }
  // Exit explicitly, since a library may have left handles open. `setImmediate` is needed because a failed write emits
  // 'error' only after its callback has run.
  process.stdout.write('', () => setImmediate(end))
}

/**
 * Runs a command line in this process and returns its exit code. Calls may overlap. Commands that run nodes or benchmarks take over the
 * process, and need `main`.
 */
export function run(args: readonly string[], commandIo: CommandIo): Promise<number> {
  return withIo(commandIo, () => execute(args))
}

async function execute(args: readonly string[]): Promise<number> {
  try {
    await keepingAlive(parse(args))
    return Number(io().exitCode ?? 0)
  } catch (error) {
    return reportError(error, args[0])
  }
}

/** Parses the arguments and runs the command. A command reports failure with `setExitCode` or by throwing. */
async function parse(args: readonly string[]): Promise<void> {
  const joined = markOperands(joinBooleanValues(args))
  const parser = await parserOf(joined)
  try {
    // Given a callback, yargs passes it the text for --help and --version instead of writing to the console.
    let output = ''
    await parser.parseAsync(joined, {}, (_error, _argv, text) => {
      output = text
    })
    if (output !== '') await printHelp(output)
  } catch (error) {
    // yargs bypasses `fail` for the parse errors of a command whose builder is asynchronous.
    if (!(error instanceof UsageError || isYargsError(error))) throw error
    // The help of the innermost command that was recognized. The used parser would name such a command twice.
    const help = await (await parserOf(joined)).getHelp()
    if (error.message !== COMMAND_MISSING) throw explainUsage(error, args, help)
    await printHelp(help)
    setExitCode(2)
  }
}

function isYargsError(error: unknown): error is Error & { name: 'YError' } {
  return error instanceof Error && error.name === 'YError'
}

async function printHelp(text: string): Promise<void> {
  print(text.startsWith(USAGE) ? await overview(helpColumns()) : text)
}

function helpColumns(): number {
  return Math.min(HELP_COLUMNS_MAX, io().stdout.columns || HELP_COLUMNS_MAX)
}

async function parserOf(args: readonly string[]): Promise<Argv> {
  return (await addCommands(withMarkedOperands(yargs([...args])), args[0]))
    .scriptName('grapevine')
    .usage(USAGE)
    .version(packageVersion())
    .locale('en')
    .parserConfiguration(PARSER_CONFIGURATION)
    .middleware(argv => applyBooleanValues(args, argv))
    .demandCommand(1, COMMAND_MISSING)
    .strict()
    .wrap(helpColumns())
    .exitProcess(false)
    .fail((message: string | null, error: Error | undefined) => {
      const isUsage = error === undefined || isYargsError(error)
      throw isUsage ? new UsageError((message ?? error?.message ?? '').replaceAll('\n', ' ')) : error
    })
}
