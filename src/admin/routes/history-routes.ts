import { limits } from '../../../core/limits.ts'
import { printable } from '../../../core/logging/printable.ts'
import { describeLoss } from '../../../core/losses/loss-text.ts'
import { dateTime } from '../../../core/time-text.ts'
import type { ClientHistoryEvent } from '../../../core/ports/operator/client-history.ts'
import {
  historyOps,
  mergeEvents,
  mergeRefusals,
  type ClientHistoryView,
} from '../../schemas/admin/history.ts'
import type { LossView } from '../../schemas/admin/losses.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { askLosses } from './loss-routes.ts'
import { withoutPayloadExcerpts } from './payload-excerpts.ts'

export function addHistoryRoutes(api: AdminApi, { history, source }: NodePorts): void {
  api.serve(historyOps, {
    here({ clientId }, { caller }) {
      const { nodeId } = api
      const events = history
        .historyOf(clientId)
        .map(({ atMs, event, count }) => ({ atMs, nodeId, ...viewOf(event, count) }))
        .map(view =>
          caller?.role === 'operator' ? view : { ...view, detail: withoutPayloadExcerpts(view.detail) },
        )
      return { clientId, events, unresponsive: [] }
    },
    async show({ clientId }, { ask }) {
      const [{ views, unresponsive, outdated }, recorded] = await Promise.all([
        ask(historyOps.here, { clientId }),
        askLosses(ask, source, { clientId }),
      ])
      const events = mergeEvents([...views, { events: recorded.losses.map(lossEventOf) }])
      const missing = new Set([...unresponsive, ...outdated, ...recorded.unresponsive])
      return { clientId, events, unresponsive: [...missing] }
    },
    refusalsHere() {
      const { nodeId } = api
      const refusals = history.refusals().map(({ atMs, event, count = 1 }) => ({
        atMs,
        nodeId,
        clientId: event.clientId,
        count,
        ...viewOf(event),
      }))
      return { refusals, unresponsive: [], outdated: [] }
    },
    async refusals(_, { ask }) {
      const { views, unresponsive, outdated } = await ask(historyOps.refusalsHere, {})
      return { refusals: mergeRefusals(views), unresponsive, outdated }
    },
  })
}

const NO_CONNECTION = { remote: null, username: null, cause: null }

function lossEventOf(loss: LossView): ClientHistoryView['events'][number] {
  const { firstAtMs, lastAtMs, topics } = loss
  const parts = [describeLoss(loss)]
  if (lastAtMs - firstAtMs >= 1000) parts.push(`the first at ${dateTime(firstAtMs)} UTC`)
  if (topics.length > 0)
    parts.push(
      `latest topics: ${topics.map(topic => printable(topic, limits.lossTextLengthMax + 1)).join(', ')}`,
    )
  return { ...NO_CONNECTION, atMs: lastAtMs, nodeId: '', event: 'discarded', detail: parts.join('; ') }
}

function viewOf(
  event: ClientHistoryEvent['event'],
  count = 1,
): Omit<ClientHistoryView['events'][number], 'atMs' | 'nodeId'> {
  switch (event.kind) {
    case 'connected': {
      const { remote, username = null, protocolVersion, sessionPresent } = event
      const version = { 3: '3.1', 4: '3.1.1', 5: '5.0' }[protocolVersion] ?? String(protocolVersion)
      const detail = `MQTT ${version}, ${sessionPresent ? 'session resumed' : 'with a new session'}`
      return { event: event.kind, remote, username, cause: null, detail }
    }
    case 'dropping':
    case 'dropped':
    case 'limited':
      return { ...NO_CONNECTION, event: event.kind, detail: event.detail }
    case 'publish-denied': {
      const { remote, username = null } = event
      const topic = printable(event.topic, limits.clientHistoryTextLengthMax)
      const detail = `not authorized to publish to ${topic}${count > 1 ? ` (the latest of ${count} denied messages)` : ''}`
      return { event: event.kind, remote, username, cause: null, detail }
    }
    case 'session-ended': {
      const why = {
        connection: 'the connection ended',
        expired: 'the session expired',
        deleted: 'an operator deleted the session',
        anew: 'the client started a new session',
        shortage: 'offline for over seven days, and ended early in a shortage of memory, disk or etcd space',
        quota: 'offline for over seven days, and ended early for a new session of a tenant at its quota',
      }
      return { ...NO_CONNECTION, event: event.kind, detail: why[event.why] }
    }
    default: {
      const { kind, remote, username = null, cause, detail, dropped } = event
      const lost = dropped === 0 ? '' : `; ${dropped} messages at QoS 0 had been dropped`
      return { event: kind, remote, username, cause, detail: detail + lost }
    }
  }
}
