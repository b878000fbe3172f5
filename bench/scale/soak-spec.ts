/** One worker's share of ten million clients. */
import { clientDescriptorsMax } from '../../src/listeners/open-files.ts'
import type { ScenarioFlags } from '../scenarios/scenario.ts'
import { ackDelayMs } from './soak-client.ts'

export const machines = 20
export const clusterClients = 10_000_000
/** Descriptors for the node's files and links. */
export const otherFiles = 500
export const messageBytes = 1000
export const statusBytes = 500

export interface SoakSpec {
  sessions: number
  /** The sessions that are connected. They carry the traffic of all sessions. */
  devices: number
  /** Retained topics of other workers' devices. */
  topics: number
  /** The rate of publishes, of deliveries and of pings. */
  messagesPerSecond: number
  /** Each is followed by a retained status. */
  reconnectsPerSecond: number
  /** Updates of `topics`, which are published on the first peer. */
  updatesPerSecond: number
}

/**
 * Each client sends a message, receives one and pings once per minute. It reconnects and updates its status once per hour. A flag of 0 is
 * derived.
 */
export function soakSpec({
  workers,
  topics,
  ...given
}: Pick<ScenarioFlags, 'workers' | 'sessions' | 'devices' | 'rate' | 'topics'>): SoakSpec {
  const members = machines * workers
  const sessions = given.sessions || Math.ceil(clusterClients / members)
  const messagesPerSecond = given.rate || sessions / 60
  const reconnectsPerSecond = messagesPerSecond / 60
  const devicesMax = given.devices || Math.max(1, Math.floor(clientDescriptorsMax()) - otherFiles)
  return {
    sessions,
    devices: Math.min(sessions, devicesMax),
    topics,
    messagesPerSecond,
    reconnectsPerSecond,
    updatesPerSecond: reconnectsPerSecond * (members - 1),
  }
}

export function describeTraffic({
  sessions,
  devices,
  messagesPerSecond,
  reconnectsPerSecond,
}: SoakSpec): string {
  return (
    `${sessions} sessions, ${devices} of them connected over TLS; per second, ${messagesPerSecond.toFixed(0)} QoS 1 messages of ` +
    `${messageBytes} B in each direction (acknowledged after ${ackDelayMs} ms), as many pings, and ${reconnectsPerSecond.toFixed(1)} reconnects`
  )
}
