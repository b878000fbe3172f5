import type { Metric } from '../../../core/ports/operator/node-status.ts'

interface Port {
  /** Wall-clock expiry time of a TLS listener's certificate. */
  readonly certificateEndsMs?: number
}

/** Returns the certificate expiry gauge. `listeners` is read on every scrape, so it may grow after this call. */
export function listenerMetrics(listeners: readonly Port[]): Metric[] {
  return [
    {
      name: 'mqtt_certificate_expires_seconds',
      type: 'gauge',
      help: 'Unix time of the earliest expiry among the TLS certificates of the client listeners; 0 if there are none.',
      read: () => {
        const endMs = Math.min(...listeners.map(({ certificateEndsMs = Infinity }) => certificateEndsMs))
        return endMs === Infinity ? 0 : endMs / 1000
      },
    },
  ]
}
