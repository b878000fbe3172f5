import { GrapevineError } from '../../../core/errors.ts'
import type { DryRun, RuleSample } from '../../../core/ports/rules.ts'
import type { QoS } from '../../../core/qos.ts'
import { topicNameFault } from '../../../core/topic.ts'
import { ruleOps, type RulesView } from '../../../src/schemas/admin/rules.ts'
import { loadRules } from '../../../src/config/load-config.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { compileRules } from '../../../src/rules/pipeline/rule-set.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { addAdminOptions, adminClient, wholeNumber } from '../../admin/admin-options.ts'
import { defineCommand, TEXT, type ArgumentsOf } from '../../define-command.ts'
import { UsageError } from '../../errors.ts'
import { io, printResult, setExitCode } from '../../io.ts'
import { renderDryRun, renderRevision, renderRule, renderRules } from '../../views/rules-view.ts'

type RulesArguments = ArgumentsOf<typeof rulesCommand>

/** The arguments that each action takes. */
const ARGUMENTS: Readonly<Record<string, readonly (keyof RulesArguments)[]>> = {
  list: [],
  show: ['name'],
  apply: ['file', 'revision'],
  test: ['name', 'payload', 'file', 'client-id', 'user', 'qos', 'retain'],
  delete: ['name'],
}

export const rulesCommand = defineCommand({
  command: 'rules [action] [name] [payload]',
  describe: 'Rules that validate, change and copy messages: list, show, apply, test or delete',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('action', {
        type: 'string',
        choices: ['list', 'show', 'apply', 'test', 'delete'],
        default: 'list',
      })
      .positional('name', { type: 'string', describe: 'rule name (show, delete), or topic (test)' })
      .positional('payload', { type: 'string', describe: 'payload (test)' })
      .option('file', {
        ...TEXT,
        describe: 'YAML file with a rules list, such as a configuration file (apply, test)',
      })
      .option('revision', { ...TEXT, describe: 'apply only if the rules still have this revision' })
      .option('client-id', { ...TEXT, describe: 'client id of the publisher (test)' })
      .option('user', { ...TEXT, describe: 'user name of the publisher (test)' })
      .option('qos', { ...TEXT, choices: ['0', '1', '2'], describe: 'QoS of the message (test; default: 0)' })
      .option('retain', { type: 'boolean', describe: 'set the retain flag (test)' }),
  handler: async (argv): Promise<void> => {
    const { action, name } = argv
    for (const key of Object.values(ARGUMENTS).flat())
      if (argv[key] !== undefined && ARGUMENTS[action]?.includes(key) !== true)
        throw new UsageError(`rules ${action} takes no ${key}`)
    if (action === 'test') return printResult(argv, await test(argv), renderDryRun)
    if (action === 'apply') return printChange(argv, await apply(argv))
    const client = adminClient(argv)
    if (action === 'list') return printResult(argv, await client.call(ruleOps.list), renderRules)
    if (name === undefined) throw new UsageError(`rules ${action} needs the name of a rule`)
    if (action === 'delete') return printChange(argv, await client.call(ruleOps.delete, { name }))
    const rule = (await client.call(ruleOps.list)).rules.find(one => one.name === name)
    if (rule === undefined) throw new Error('there is no rule of that name; see grapevine rules')
    printResult(argv, rule, renderRule)
  },
})

function printChange(argv: RulesArguments, view: RulesView): void {
  if (view.pending.length > 0) setExitCode(1)
  printResult(argv, view, renderRevision)
}

async function apply(argv: RulesArguments): Promise<RulesView> {
  if (argv.file === undefined) throw new UsageError('rules apply needs --file, a YAML file with a rules list')
  const revision =
    argv.revision === undefined ? undefined : wholeNumber('revision', argv.revision, 0, 2 ** 40)
  const body = { rules: await loadRules(argv.file), revision }
  return adminClient(argv).call(ruleOps.apply, body)
}

async function test(argv: RulesArguments): Promise<DryRun> {
  const { name: topic, payload = '', 'client-id': clientId = '', user = '', retain = false, file } = argv
  if (topic === undefined)
    throw new UsageError(`rules test needs a topic; example: grapevine rules test a/b '{"x":1}'`)
  const sample: RuleSample = { topic, payload, clientId, user, retain, qos: Number(argv.qos ?? 0) as QoS }
  if (file === undefined) return adminClient(argv).call(ruleOps.test, sample) as Promise<DryRun>
  const limits = configSchema.parse({}).mqtt
  const fault = topicNameFault(topic, limits.topicLevelsMax)
  if (fault !== undefined) throw new GrapevineError('TOPIC_INVALID', `the topic ${fault}`)
  const warn = (warning: string): void => void io().stderr.write(`warning: ${warning}\n`)
  const rules = compileRules(await loadRules(file), { clock: new SystemClock(), logger: { warn }, limits })
  return rules.test(sample)
}
