import type { z } from 'zod'
import type { ErrorCode } from '../../core/errors.ts'
import { adminErrorCodes, type AdminErrorCode } from './error-codes.ts'

/** Thrown by a handler or hook to send an error response. */
export class AdminError extends Error {
  readonly code: AdminErrorCode | ErrorCode
  readonly status: number

  constructor(code: AdminErrorCode | ErrorCode, message: string, status: number) {
    super(message)
    this.code = code
    this.status = status
  }
}

export type Refusal = Readonly<Parameters<typeof refuse>>

/** Ends the request with the HTTP status that error-codes.ts documents for `code`. */
export function refuse(code: AdminErrorCode, message: string): never {
  throw new AdminError(code, message, adminErrorCodes[code][0])
}

/** Refuses the request if there is a `fault`, which completes "the topic …" or "the filter …". */
export function checkTopic(subject: 'topic' | 'filter' | 'topic or filter', fault: string | undefined): void {
  if (fault !== undefined) refuse('TOPIC_INVALID', `the ${subject} ${fault}`)
}

/** Refuses input that has failed the checks which JSON Schema cannot express. The message quotes no values, which may be secrets. */
export function refuseIssues(issues: z.ZodError['issues'], ...field: string[]): never {
  const faults = issues.map(({ path, message }) => `${[...field, ...path].join('.')}: ${message}`)
  refuse('BAD_REQUEST', faults.join('; '))
}
