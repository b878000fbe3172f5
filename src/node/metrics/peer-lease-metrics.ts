import type { PeerLeaseStats } from '../../../coordination/peer-leases/peer-leases.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import { counter } from '../../../core/metric-builders.ts'

/** Metrics of peer leases requested and granted (PROTOCOL 3.6). */
export function peerLeaseMetrics(stats: Readonly<PeerLeaseStats>): Metric[] {
  const asked =
    'Responses to peer lease requests of this node; refused means that the member may take over its sessions.'
  const given = 'Responses of this node to peer lease requests from other members.'
  return [
    counter(
      'promise_asks',
      'Peer leases requested while the lease could not be renewed, including retries.',
      () => stats.asked,
    ),
    counter('promise_ask_answers', asked, () => stats.promised, { answer: 'promised' }),
    counter('promise_ask_answers', asked, () => stats.refused, { answer: 'refused' }),
    counter('promise_questions_answered', given, () => stats.given, { answer: 'promised' }),
    counter('promise_questions_answered', given, () => stats.denied, { answer: 'refused' }),
  ]
}
