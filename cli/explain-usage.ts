import { configKeys } from '../src/config/config-keys.ts'
import { nearestName } from '../src/config/nearest-name.ts'
import { CONFIG_KEYS_HEADING } from './config-flags.ts'
import { UsageError } from './errors.ts'

/**
 * Returns the usage error with the command whose help applies; `help` is that command's help text. Rewords yargs's messages about missing
 * and unknown arguments, adding spelling suggestions.
 */
export function explainUsage({ message }: Error, args: readonly string[], help: string): UsageError {
  const usage = help.slice(0, help.indexOf('\n'))
  const command = /^grapevine( [a-z]+)*/.exec(usage)?.[0]
  if (message.startsWith('Not enough non-option'))
    return new UsageError(`missing argument; usage: ${usage}`, command)
  const valueless = /^Not enough arguments following: (.+)$/.exec(message)?.[1]
  if (valueless !== undefined) return new UsageError(`--${valueless} needs a value`, command)
  const unknown = /^Unknown arguments?: (.+)$/.exec(message)?.[1]?.split(', ')
  if (unknown === undefined) return new UsageError(message, command)
  const flags = Array.from(help.matchAll(/^ +(?:-\w, )?--([\w.-]+)/gm), ([, name = '']) => name)
  // The help lists the configuration keys only with --help, so add them as candidates for suggestions.
  if (help.includes(CONFIG_KEYS_HEADING)) flags.push(...configKeys().map(({ path }) => path))
  const commands = Array.from(help.matchAll(/^ +grapevine(?: ([a-z]+))+/gm), ([, name = '']) => name)
  const given = new Set(args.map(arg => arg.replace(/=.*/s, '')))
  const remarks = unknown.map(name => {
    const isFile = /\.ya?ml$/.test(name) && flags.includes('config')
    if (isFile) return `${name} must follow --config`
    const isLetter = name.length === 1 && args.some(arg => /^-\w/.test(arg) && arg.includes(name))
    if (isLetter) return `-${name} is unknown`
    const dashes = given.has(`--${name}`) ? '--' : ''
    const meant = nearestName(name, dashes === '' ? commands : flags)
    return `${dashes}${name} is unknown${meant === undefined ? '' : `, did you mean ${dashes}${meant}?`}`
  })
  return new UsageError(remarks.join('; '), command)
}
