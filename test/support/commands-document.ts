import { commandGroups } from '../../cli/commands/all-commands.ts'
import { CONFIG_KEYS_HEADING } from '../../cli/config-flags.ts'
import { runCli } from '../cli/run-cli.ts'

/** The help of each option that connects a command to the admin API, with its continuation lines. */
const ADMIN_OPTIONS = /^ +--(?:admin|admin-ca|token) .*\n(?: {8,}.*\n)*/gm

/** Returns docs/reference/COMMANDS.md, not yet formatted. */
export async function commandsMarkdown(): Promise<string> {
  const contents: string[] = []
  const sections: string[] = []
  for (const { heading, commands } of await commandGroups()) {
    contents.push(`- **${heading}:** ${commands.map(({ name }) => `[${name}](#${name})`).join(', ')}`)
    sections.push(`## ${heading}`)
    for (const { name } of commands) sections.push(...(await sectionsOf(name)))
  }
  const { stdout: statusHelp } = await runCli(['status', '--help'])
  return `# Command reference

Generated from \`--help\` by \`npm run references\`; do not edit. [ERRORS.md](ERRORS.md) explains the exit codes and error codes.

${contents.join('\n')}

## Admin options

Commands that call the [admin API](API.md) of a running node share these options:

\`\`\`text
${[...statusHelp.matchAll(ADMIN_OPTIONS)].join('')}\`\`\`

${sections.join('\n\n')}
`
}

/** Returns the section of a command, followed by those of its subcommands. */
async function sectionsOf(command: string): Promise<string[]> {
  const { stdout } = await runCli([...command.split(' '), '--help'])
  const [ownHelp = '', keys] = stdout.split(`\n${CONFIG_KEYS_HEADING}`)
  const help = ownHelp
    .replaceAll(/^ +--(help|version) .*\n/gm, '')
    .replaceAll(ADMIN_OPTIONS, '')
    .replace(/^Options:\n(?! )/m, '')
    .trim()
  const sections = [`### ${command}`, `\`\`\`text\n${help}\n\`\`\``]
  if (ownHelp.search(ADMIN_OPTIONS) !== -1) sections.push('Also takes the [admin options](#admin-options).')
  if (keys !== undefined) sections.push('The [configuration keys](CONFIGURATION.md) are flags too.')
  const subcommands = /^Commands:\n(?:.+\n)+/m.exec(stdout)?.[0] ?? ''
  for (const [, name = ''] of subcommands.matchAll(new RegExp(`^  grapevine (${command} [a-z-]+)`, 'gm')))
    sections.push(...(await sectionsOf(name)))
  return sections
}
