import { REDACTED } from '../../../core/logging/redaction.ts'

/** The parts of error texts that may quote a value or a key from a payload. */
const EXCERPTS = [
  /(?<=rejected by the rule \S+: ).*/s,
  /(?<=cannot map a message: ).*/s,
  /(?<=: column [^:]+: ).*/s,
  // PostgreSQL, except for the error classes of connections, logins, schemas, resources and shutdowns.
  /(?<=: ).*(?= \(SQLSTATE (?!08|25|28|3D|3F|42|53|55|57))/s,
]

/** For viewers, who see no payload. */
export function withoutPayloadExcerpts(text: string): string {
  return EXCERPTS.reduce((rest, excerpt) => rest.replace(excerpt, REDACTED), text)
}
