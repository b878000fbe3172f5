import yargs from 'yargs'
import { commandGroups } from './commands/all-commands.ts'

export const USAGE = 'grapevine <command>'

const EXAMPLES: readonly [string, string][] = [
  ['grapevine dev', 'Run three nodes on this machine'],
  ['grapevine start --config node.yaml', 'Run a production node'],
  ['grapevine history sensor-7', 'Find out why a client was disconnected'],
  ['grapevine mode set etcd', 'Propagate subscriptions through etcd'],
  ['grapevine sim convergence', 'Simulate how fast subscriptions propagate'],
  ['grapevine sim capacity', 'Size a cluster for ten million clients'],
]

/** Returns the top-level help. It replaces that of yargs, which cannot group commands. yargs aligns the columns at the tabs. */
export async function overview(columns: number): Promise<string> {
  const groups = (await commandGroups()).map(({ heading, commands }) =>
    [`${heading}:`, ...commands.map(({ name, description }) => `  grapevine ${name}\t  ${description}`)].join(
      '\n',
    ),
  )
  return yargs([])
    .locale('en')
    .usage(`${USAGE}\n\nA clustered MQTT broker.`)
    .example(EXAMPLES)
    .epilogue([...groups, 'Every command has its own --help.'].join('\n\n'))
    .wrap(columns)
    .getHelp()
}
