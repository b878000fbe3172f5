/** The base of an option that requires a value. The value stays a string, for the command to parse. */
export const TEXT = { type: 'string', requiresArg: true } as const

export const CONFIG_OPTION = { ...TEXT, alias: 'c', describe: 'configuration file (YAML)' } as const

export const JSON_OPTION = {
  type: 'boolean',
  default: false,
  describe: 'print one JSON document to stdout',
} as const
