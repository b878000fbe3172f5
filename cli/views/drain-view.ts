import type { DrainStatusView } from '../../src/schemas/admin/drain.ts'
import { counted } from '../../core/plural.ts'

export function renderDrainProgress(status: DrainStatusView): string {
  const { nodeId, connections, sessions, waitingFor } = status
  return (
    `${nodeId} to drain: ${counted(connections, 'client')} connected, ${counted(sessions, 'session')} left; ` +
    movedText(status) +
    (waitingFor === null ? '' : `; waiting for ${waitingFor}`)
  )
}

export function renderDrain(status: DrainStatusView): string {
  const { nodeId, state, offersRefused, messagesForGone, unresponsive } = status
  if (state === 'idle' && unresponsive !== undefined)
    return `${unresponsive.join(', ')} did not respond and may still be draining; run the command again`
  if (state === 'idle') return `${nodeId} is not draining: it accepts clients`
  const done =
    movedText(status) +
    (offersRefused === 0
      ? ''
      : ` (${counted(offersRefused, 'migration offer was', 'migration offers were')} retried)`)
  if (state === 'draining') return `${nodeId} is draining: ${done}`
  return (
    `${nodeId} is drained: ${done}; stop it, or use --cancel to accept clients again` +
    (messagesForGone === 0
      ? ''
      : `\nits disk still has ${counted(messagesForGone, 'message')} for offline nodes: keep the disk until they return`)
  )
}

function movedText({ clientsAsked, sessionsMoved }: DrainStatusView): string {
  return `${counted(clientsAsked, 'client')} asked to reconnect elsewhere, ${counted(sessionsMoved, 'session')} migrated`
}
