import { once } from 'node:events'
import { resolve } from 'node:path'
import { errorMessage } from '../../core/errors.ts'
import { childrenOf } from '../load/cpu-meter.ts'
import type { LoadTiming } from '../load/flow-spec.ts'
import { spawnPinned } from '../pinned-process.ts'
import { placeOn, RunFailure, type Scope } from '../scope.ts'
import type { DeviceSpec, DeviceTarget, RateResult } from './device-spec.ts'

/** Gives each run its own topics, so that the persistent sessions of earlier runs receive nothing. */
let runCount = 0

/** Runs the compiled mload.c once, for the `pairs` or `broadcast` shape. A rate of 0 saturates the broker. */
export async function runMload(
  scope: Scope,
  program: string,
  spec: DeviceSpec,
  target: DeviceTarget,
  timing: LoadTiming,
): Promise<RateResult> {
  const { nodes = [target], routes = [{ pub: target.port, sub: target.port }] } = target
  const options = {
    p: routes.map(({ sub }) => sub).join(),
    x: routes.map(({ pub }) => pub).join(),
    B: nodes.flatMap(({ pid }) => [pid, ...childrenOf(pid)]).join(),
    ...(spec.shape === 'broadcast' ? { m: 'fanout', P: 1, w: 50_000 } : { m: 'p2p', P: spec.devices }),
    S: spec.subscribers ?? spec.devices,
    q: spec.qos,
    r: spec.ratePerSecond,
    A: spec.ackDelayMs ?? 0,
    f: `run${runCount++}`,
    G: 2,
    W: timing.warmupMs / 1000,
    d: timing.measureMs / 1000,
  }
  const args = Object.entries(options).map(([name, value]) => `-${name}${value}`)
  if (spec.reconnectsPerSecond !== undefined) args.push('-k')
  const child = spawnPinned({ ...placeOn(scope, 'load'), command: resolve(program), args })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', chunk => (output += String(chunk)))
  await once(child, 'close').catch((error: unknown) => (output += errorMessage(error)))
  const figure = (name: string) => parseFloat(output.split(` ${name}=`)[1] ?? '')
  if (figure('closed') !== 0) throw new RunFailure(`mload failed or was disconnected: ${output.trim()}`)
  return {
    deliveredPerSecond: figure('recv/s'),
    brokerCores: figure('broker'),
    loadCores: figure('gen'),
    p50Ms: figure('p50'),
    p99Ms: figure('p99'),
    lost: figure('lost'),
  }
}
