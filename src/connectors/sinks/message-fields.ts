/** The parts of a message that all sinks record in the same way. */
import { isInProcessId } from '../../../core/in-process.ts'
import type { ConnectorMessage } from '../../../core/ports/connectors.ts'

/** Returns null if the publisher is unknown or is not a network client. */
export function clientIdOf({ publisher }: ConnectorMessage): string | null {
  return publisher === undefined || isInProcessId(publisher) ? null : publisher
}
