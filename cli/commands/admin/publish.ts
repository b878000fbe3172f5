import { buffer } from 'node:stream/consumers'
import { addAdminOptions, adminClient, wholeNumber } from '../../admin/admin-options.ts'
import { say, UsageError } from '../../errors.ts'
import { printable, printableName } from '../../views/table.ts'
import { defineCommand, TEXT, toggle } from '../../define-command.ts'
import { io, printResult } from '../../io.ts'
import type { QoS } from '../../../core/qos.ts'
import { messageOps, type PublishedView } from '../../../src/schemas/admin/messages.ts'

export const publishCommand = defineCommand({
  command: 'publish [topic] [message]',
  describe: 'Publish a message, given as an argument or on standard input',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('topic', { type: 'string', describe: 'a topic, without wildcards' })
      .positional('message', {
        type: 'string',
        describe: 'the payload; put it after -- if it begins with a dash',
      })
      .option('qos', { ...TEXT, default: '0', describe: '0, 1 or 2' })
      .option('retain', toggle('retain the message; an empty payload deletes the retained message')),
  handler: async argv => {
    const { topic, message, retain } = argv
    if (topic === undefined)
      throw new UsageError('a topic is required; example: grapevine publish site/7/lamp on')
    const qos = wholeNumber('qos', argv.qos, 0, 2) as QoS
    if (message === undefined && io().stdin.isTTY)
      throw new UsageError('a message is required; give it after the topic or on standard input')
    const payload = message === undefined ? await buffer(io().stdin) : Buffer.from(message)
    const encoded = { payload: payload.toString('base64'), encoding: 'base64' } as const
    const answer = await adminClient(argv).call(messageOps.publish, { topic, qos, retain, ...encoded })
    if (!answer.accepted) say('a node is lagging and will receive the message later')
    printResult(argv, answer, renderOutcome)
  },
})

function renderOutcome({ topic, routedTopic, dropped }: PublishedView): string {
  if (dropped !== undefined) return `not published to ${printableName(topic)}: ${printable(dropped)}`
  const rewrite = routedTopic === undefined ? '' : `, rewritten from ${printableName(topic)}`
  return `published to ${printableName(routedTopic ?? topic)}${rewrite}`
}
