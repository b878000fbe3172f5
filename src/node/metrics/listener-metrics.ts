import type { Metric } from '../../../core/ports/operator/node-status.ts'

const TLS_ENGINES = ['native', 'node'] as const

interface TlsState {
  /** Wall-clock expiry time of the listener's certificate. */
  readonly certificateEndsMs: number
  readonly connections: Readonly<Record<(typeof TLS_ENGINES)[number], number>>
}

/** Returns the TLS gauges. `listeners` is read on every scrape, so it may grow after this call. */
export function listenerMetrics(listeners: readonly { readonly tls?: TlsState | undefined }[]): Metric[] {
  return [
    {
      name: 'mqtt_certificate_expires_seconds',
      type: 'gauge',
      help: 'Unix time of the earliest expiry among the TLS certificates of the client listeners; 0 if there are none.',
      read: () => {
        const endMs = Math.min(...listeners.map(({ tls }) => tls?.certificateEndsMs ?? Infinity))
        return endMs === Infinity ? 0 : endMs / 1000
      },
    },
    ...TLS_ENGINES.map((engine): Metric => ({
      name: 'mqtt_tls_connections',
      type: 'gauge',
      help: 'Open TLS and secure WebSocket connections, by the TLS engine that serves them.',
      labels: { engine },
      read: () => listeners.reduce((sum, { tls }) => sum + (tls?.connections[engine] ?? 0), 0),
    })),
  ]
}
