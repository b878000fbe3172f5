import type { PeerLeaseStats } from '../../../coordination/peer-leases/peer-leases.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'

/** Metrics of peer leases requested and granted (PROTOCOL 3.6). */
export function peerLeaseMetrics(stats: Readonly<PeerLeaseStats>): Metric[] {
  const answers = (name: string, answer: string, help: string, read: () => number): Metric => ({
    name: `promise_${name}_total`,
    type: 'counter',
    help,
    labels: { answer },
    read,
  })
  const asked =
    'Responses to peer lease requests of this node; refused means that the member may take over its sessions.'
  const given = 'Responses of this node to peer lease requests from other members.'
  return [
    {
      name: 'promise_asks_total',
      type: 'counter',
      help: 'Peer leases requested while the lease could not be renewed, including retries.',
      read: () => stats.asked,
    },
    answers('ask_answers', 'promised', asked, () => stats.promised),
    answers('ask_answers', 'refused', asked, () => stats.refused),
    answers('questions_answered', 'promised', given, () => stats.given),
    answers('questions_answered', 'refused', given, () => stats.denied),
  ]
}
