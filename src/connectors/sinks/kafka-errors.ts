import { findErrorBy } from '@platformatic/kafka'

/** Reports the innermost errors, which name the cause. Errors are nested by broker and by the client's layers. */
export function describeError(error: unknown, topic: string): string {
  const text = [...new Set(causesOf(error))].join('; ')
  if (text.includes('(UNKNOWN_TOPIC_OR_PARTITION)')) return `Kafka has no topic ${topic}; create it`
  return `Kafka: ${text}${isLoginError(error) ? '; check username, passwordFile and saslMechanism' : ''}`
}

export function isLoginError(error: unknown): boolean {
  if (error instanceof AggregateError && error.errors.some(isLoginError)) return true
  return findErrorBy(error as Error, 'code', 'PLT_KFK_AUTHENTICATION') !== null
}

export function causesOf(error: unknown): string[] {
  if (error instanceof AggregateError) return error.errors.flatMap(causesOf)
  if (!(error instanceof Error)) return [String(error)]
  if (error.cause !== undefined)
    return causesOf(error.cause).map(cause => `${withoutStop(error.message)}: ${cause}`)
  const { apiId, serverErrorMessage } = error as { apiId?: string; serverErrorMessage?: string | null }
  const text = withoutStop(serverErrorMessage || error.message)
  return [apiId === undefined ? text : `${text} (${apiId})`]
}

function withoutStop(sentence: string): string {
  return sentence.replace(/\.$/, '')
}
