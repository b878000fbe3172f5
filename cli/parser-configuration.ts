/** yargs settings: values are not converted to numbers, and a repeated flag takes its last value. */
export const PARSER_CONFIGURATION = {
  'dot-notation': false,
  'camel-case-expansion': false,
  'duplicate-arguments-array': false,
  'parse-numbers': false,
  'parse-positional-numbers': false,
} as const
