import { preferredWorker } from '../../core/preferred-worker.ts'
import type { LatencySummary } from './latency-recorder.ts'
import type { SocketOptions } from './load-socket.ts'
import type { ProtocolVersion } from './mqtt-packets.ts'

/**
 * The topology of a flow. `pairs`: publisher i sends to subscriber i on their own topic. `fan-in`: each publisher has a
 * topic, and each subscriber has a wildcard over all. `fan-out`: all clients use the same topic. `shared`: each
 * publisher has a topic, and the subscribers form one shared group on a wildcard.
 */
export type FlowShape = 'pairs' | 'fan-in' | 'fan-out' | 'shared'

/** A stream of messages that the load process drives through a broker. */
export interface FlowSpec {
  shape: FlowShape
  qos: 0 | 1 | 2
  payloadBytes: number
  publishers: number
  subscribers: number
  /** True if subscribers use clean sessions. Publishers always do. */
  cleanSession: boolean
  /** In a closed loop, the per-publisher limit on unacknowledged messages and on undelivered messages. */
  window: number
  /** Total messages per second of all publishers; null for a closed loop, which sends as fast as `window` allows. */
  ratePerSecond: number | null
}

/** The broker under test, and how the load generator's clients connect to it. */
export interface LoadTarget extends SocketOptions {
  version: ProtocolVersion
  /** The broker's process id, for measuring its CPU time. */
  pid: number
  /** The subscribers' broker, if it differs from the publishers'. */
  subscribers?: { port: number; pid: number }
  /** Number of user names; in flows, device loads and connect storms, client i logs in as `bench-<i % users>`. Default: anonymous. */
  users?: number
  /** The broker's worker count. If set, a flow's client ids are chosen so that equal indexes map to the same worker. */
  workers?: number
}

/** Returns a client's id. With workers, the id is chosen so that it maps to worker `index % workers`. */
export function clientIdOf({ workers }: Pick<LoadTarget, 'workers'>, role: string, index: number): string {
  const name = `bench-${role}-${index}`
  if (workers === undefined) return name
  let id = name
  for (let suffix = 0; preferredWorker(id, workers) !== index % workers; suffix++) id = `${name}-${suffix}`
  return id
}

export function userOf({ users }: LoadTarget, client: number): string | undefined {
  return users === undefined ? undefined : `bench-${client % users}`
}

export interface LoadTiming {
  warmupMs: number
  measureMs: number
}

export interface FlowResult {
  publishedPerSecond: number
  deliveredPerSecond: number
  /** Messages published over the whole run, including warm-up. */
  published: number
  /** Deliveries over the whole run, including warm-up and excluding duplicates. */
  delivered: number
  /** Expected deliveries that never arrived, over the whole run, including warm-up. */
  lost: number
  /** Duplicate deliveries over the whole run, including warm-up. Except for `shared`, an overtaken message counts here and as lost. */
  duplicated: number
  latency: LatencySummary
  /** Cores that the broker used during the measured window. */
  brokerCores: number
  loadCores: number
  /** Cores used by the process that `LoadTarget.subscribers` names, if that field is set. */
  subscriberBrokerCores?: number
}

/** Returns the number of deliveries expected per publish. */
export function deliveriesPerPublish(spec: FlowSpec): number {
  return spec.shape === 'fan-out' || spec.shape === 'fan-in' ? spec.subscribers : 1
}

export function topicOf(spec: FlowSpec, publisher: number): string {
  return spec.shape === 'fan-out' ? 'bench/topic' : `bench/topic-${publisher}`
}

export function filterOf(spec: FlowSpec, subscriber: number): string {
  switch (spec.shape) {
    case 'pairs':
      return `bench/topic-${subscriber}`
    case 'fan-in':
      return 'bench/+'
    case 'fan-out':
      return 'bench/topic'
    case 'shared':
      return '$share/bench/bench/+'
  }
}
