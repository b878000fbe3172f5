import { addAdminOptions, adminClient, wholeNumber } from '../../admin/admin-options.ts'
import { renderExplanation } from '../../views/explain-view.ts'
import { UsageError } from '../../errors.ts'
import { withRemoteGroupMembers } from '../../admin/remote-group-members.ts'
import { defineCommand, TEXT } from '../../define-command.ts'
import { printResult } from '../../io.ts'
import { limits } from '../../../core/limits.ts'
import { routingOps } from '../../../src/schemas/admin/routing.ts'

/** Maximum length of percent-encoded query values. It keeps a request below Node.js's limit of 16 KiB for HTTP headers. */
const QUERY_LENGTH_MAX = 12_000

/** Measures with `URLSearchParams`, as requests are built; it escapes `! ' ( ) ~`, which `encodeURIComponent` does not. */
export function isTooLongForQuery(value: string): boolean {
  return new URLSearchParams({ value }).toString().length - 'value='.length > QUERY_LENGTH_MAX
}

export const explainCommand = defineCommand({
  command: 'explain [topic]',
  describe: 'Show where a message published on this node would be routed, and why, without publishing it',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('topic', {
        type: 'string',
        describe: 'a topic name; put it after -- if it begins with a dash',
      })
      .option('publisher', {
        ...TEXT,
        default: '',
        describe: 'client id of the publisher, for its ACL, No Local and sticky shared subscriptions',
      })
      .option('bytes', { ...TEXT, describe: 'size of the payload, for the limits of clients and queues' })
      .option('qos', {
        ...TEXT,
        default: '1' as const,
        choices: ['0', '1', '2'] as const,
        describe: 'QoS of the message',
      }),
  handler: async argv => {
    const client = adminClient(argv)
    const { topic } = argv
    if (topic === undefined)
      throw new UsageError('a topic is required; example: grapevine explain site/7/temperature')
    const bytes =
      argv.bytes === undefined ? undefined : wholeNumber('bytes', argv.bytes, 0, limits.packetBytesMax)
    const question = { topic, qos: argv.qos, publisher: argv.publisher, bytes }
    if (isTooLongForQuery(question.topic + question.publisher)) {
      throw new UsageError('the topic is too long for the admin API')
    }
    const asked = await client.call(routingOps.explain, question)
    const explanation = await withRemoteGroupMembers(client, question, asked)
    printResult(argv, explanation, renderExplanation)
  },
})
