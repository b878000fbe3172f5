/** A device of the `neighbours` shape, which both sends and receives on one connection. */
import type { LoadConnectionOptions } from '../load/load-connection.ts'
import { deviceAddress } from '../load/load-socket.ts'

export const NEIGHBOUR_PAYLOAD_BYTES = 90
export const CONCURRENT_NEIGHBOUR_CONNECTS = 500

/** Long enough that no device has to ping during a run. */
const KEEP_ALIVE_SECONDS = 3600
const WILDCARD_CHANNELS = ['command', 'firmware', 'request', 'job']
const EXACT_FILTERS = 6

export function neighbourOptions(device: number): Partial<LoadConnectionOptions> {
  return {
    clientId: `device-${device}`,
    cleanSession: false,
    will: { topic: `status/device-${device}`, payload: 'offline', retain: true },
    keepAliveSeconds: KEEP_ALIVE_SECONDS,
    payloadBytes: NEIGHBOUR_PAYLOAD_BYTES,
    localAddress: deviceAddress(device),
  }
}

export function neighbourFilters(device: number): string[] {
  return [
    ...WILDCARD_CHANNELS.map(channel => `${channel}/device-${device}/#`),
    ...Array.from({ length: EXACT_FILTERS }, (_, setting) => `settings/device-${device}/${setting}`),
  ]
}

/** A topic that matches one wildcard filter of the device. */
export function neighbourTopic(device: number): string {
  return `command/device-${device}/run`
}
