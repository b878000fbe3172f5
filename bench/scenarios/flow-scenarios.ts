import { acknowledgedWindow, flowScenario, pairs } from './flow-scenario.ts'
import type { Scenario } from './scenario.ts'

const perCore = { metric: 'perBrokerCore', kind: 'times', peer: 'mosquitto' } as const
const hugeMessages = { qos: 1, payloadBytes: 512 * 1024, publishers: 1, window: 2 } as const

export const flowScenarios: readonly Scenario[] = [
  flowScenario({
    id: 'one-to-one',
    title: 'One to one, QoS 0',
    description: '10 publishers, each to a subscriber of its own; 256 B; closed loop',
    spec: pairs,
    budgets: [{ ...perCore, factor: 20 }],
  }),
  flowScenario({
    id: 'fan-in',
    title: 'Fan-in, QoS 0',
    description: '100 publishers, each its own topic, to one subscriber of a wildcard; 256 B; closed loop',
    spec: { ...pairs, shape: 'fan-in', publishers: 100, subscribers: 1, window: 64 },
  }),
  flowScenario({
    id: 'fan-out',
    title: 'Fan-out 1 → 1000, QoS 0',
    description: '1 publisher to 1000 subscribers; 256 B; closed loop',
    spec: { ...pairs, shape: 'fan-out', publishers: 1, subscribers: 1000, window: 128 },
    budgets: [{ ...perCore, factor: 40 }],
  }),
  flowScenario({
    id: 'shared',
    title: 'Shared subscription, QoS 0',
    description: '10 publishers to one group of 10 members; 256 B; closed loop',
    spec: { ...pairs, shape: 'shared' },
  }),
  flowScenario({
    id: 'qos1',
    title: 'One to one, QoS 1',
    description: '10 publishers, each to a subscriber of its own, clean sessions; 256 B; closed loop',
    spec: { ...pairs, qos: 1, window: acknowledgedWindow },
    budgets: [{ ...perCore, factor: 8 }],
  }),
  flowScenario({
    id: 'qos2',
    title: 'One to one, QoS 2',
    description: '10 publishers, each to a subscriber of its own, clean sessions; 256 B; closed loop',
    spec: { ...pairs, qos: 2, window: acknowledgedWindow },
    budgets: [{ ...perCore, factor: 8 }],
  }),
  flowScenario({
    id: 'qos1-persistent',
    title: 'One to one, QoS 1, persistent sessions',
    description:
      'as qos1, with persistent subscriber sessions; Grapevine with each storage.sync setting, the peers in ' +
      'memory',
    spec: { ...pairs, qos: 1, window: acknowledgedWindow, cleanSession: false },
    variants: (['always', 'batch', 'never'] as const).map(storageSync => ({
      label: `sync ${storageSync}`,
      settings: { storageSync },
    })),
  }),
  flowScenario({
    id: 'medium-payload',
    title: 'One to one, 16 KiB, QoS 0',
    description: '10 publishers, each to a subscriber of its own; 16 KiB; closed loop',
    spec: { ...pairs, payloadBytes: 16 * 1024, window: 64 },
    budgets: [{ ...perCore, factor: 2 }],
  }),
  flowScenario({
    id: 'large-payload',
    title: 'One to one, 64 KiB, QoS 0',
    description: '10 publishers, each to a subscriber of its own; 64 KiB; closed loop',
    spec: { ...pairs, payloadBytes: 64 * 1024, window: 16 },
    budgets: [{ ...perCore, factor: 1.2 }],
  }),
  // With only two messages in flight, Nagle's algorithm could stall Mosquitto, so these flows tune it for latency.
  flowScenario({
    id: 'huge-payload',
    title: 'One to one, 512 KiB, QoS 1',
    description: '1 publisher to 1 subscriber; 512 KiB; closed loop with two messages in flight',
    spec: { ...pairs, ...hugeMessages, subscribers: 1 },
    tuneFor: 'latency',
  }),
  flowScenario({
    id: 'huge-payload-fan-out',
    title: 'Fan-out 1 → 20, 512 KiB, QoS 1',
    description: '1 publisher to 20 subscribers; 512 KiB; closed loop with two messages in flight',
    spec: { ...pairs, ...hugeMessages, shape: 'fan-out', subscribers: 20 },
    tuneFor: 'latency',
  }),
  flowScenario({
    id: 'latency',
    title: 'Latency at 20,000 messages/s, QoS 0',
    description:
      '10 publishers, each to a subscriber of its own; 256 B; fixed rate, timed from when each was due',
    spec: { ...pairs, ratePerSecond: 20_000 },
    budgets: [{ kind: 'at-most-peer', peer: 'mosquitto', factor: 0.8 }],
  }),
  flowScenario({
    id: 'latency-qos1',
    title: 'Latency at 10,000 messages/s, QoS 1',
    description:
      '10 publishers, each to a subscriber of its own; 256 B; fixed rate, timed from when each was due',
    spec: { ...pairs, qos: 1, ratePerSecond: 10_000 },
  }),
  flowScenario({
    id: 'generator',
    title: 'The load generator itself',
    description: 'as one-to-one, with a stub server that copies the bytes from publisher to subscriber',
    spec: pairs,
    against: 'bare',
    budgets: [{ kind: 'at-least', value: 2_000_000 }],
  }),
]
