import type { ArgumentsCamelCase, Argv, CommandModule } from 'yargs'

interface Command<Arguments> extends Pick<CommandModule, 'command' | 'aliases' | 'describe'> {
  readonly builder: (yargs: Argv, isHelpWanted: boolean) => Argv<Arguments> | Promise<Argv<Arguments>>
  readonly handler: (argv: ArgumentsCamelCase<Arguments>) => Promise<void>
}

/** Gives the handler's arguments the types of the options that the builder declares. */
export function defineCommand<Arguments>(command: Command<Arguments>): CommandModule<object, Arguments> {
  return command as CommandModule<object, Arguments>
}

export type ArgumentsOf<Module> = Module extends CommandModule<object, infer Arguments> ? Arguments : never
