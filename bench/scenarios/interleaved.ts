import type { FlowResult, FlowSpec, LoadTarget, LoadTiming } from '../load/flow-spec.ts'
import { type Scope, scoped } from '../scope.ts'
import { flowFault } from './flow-scenario.ts'
import type { RunContext } from './scenario.ts'

/** Number of fresh pairs of nodes compared, because performance varies between processes. */
export const rounds = 2

/** Warm-up flows per process. V8 needs a few seconds of load to reach full speed. */
const warmUps = 3
/** Number of times both nodes are measured in alternation, because the machine's speed varies over seconds. */
const turns = 6

/** One measurement of the first node followed by one of the second, each in CPU nanoseconds per delivered message. */
export interface Turn {
  readonly first: number
  readonly second: number
  readonly fault: string | undefined
}

type Node = Pick<LoadTarget, 'port' | 'pid'>

/** Load options that apply only to the second node, and its number of `processes`, each of which needs a warm-up. */
type Difference = Pick<LoadTarget, 'users' | 'workers'> & { readonly processes?: number }

/** Returns the turns of `rounds` fresh pairs of nodes. */
export async function compareNodes(
  context: RunContext,
  spec: FlowSpec,
  difference: Difference,
  start: (scope: Scope) => Promise<[Node, Node]>,
): Promise<Turn[]> {
  const measure = async (scope: RunContext) => runInterleaved(scope, spec, await start(scope), difference)
  const all: Turn[] = []
  for (let round = 0; round < rounds; round++) all.push(...(await scoped(context, measure)))
  return all
}

/** Sends the same flow alternately through two nodes that run at the same time. */
async function runInterleaved(
  { load, timing, target: { version } }: RunContext,
  spec: FlowSpec,
  nodes: readonly [Node, Node],
  { processes = 1, ...difference }: Difference,
): Promise<Turn[]> {
  const short: LoadTiming = { warmupMs: timing.warmupMs / 2, measureMs: timing.measureMs / 4 }
  const [first, second] = nodes.map(({ port, pid }, i) => {
    const target = { version, port, pid, ...(i === 1 && difference) }
    return (): Promise<FlowResult> => load.call('flow', spec, target, short)
  }) as [() => Promise<FlowResult>, () => Promise<FlowResult>]
  for (let i = 0; i < warmUps; i++) await first()
  for (let i = 0; i < warmUps * processes; i++) await second()
  const taken: Turn[] = []
  for (let i = 0; i < turns; i++) {
    const results = [await first(), await second()] as const
    const fault = flowFault(spec, results[0]) ?? flowFault(spec, results[1])
    taken.push({ first: costOf(results[0]), second: costOf(results[1]), fault })
  }
  return taken
}

/** Returns the CPU nanoseconds per delivered message. */
function costOf({ brokerCores, deliveredPerSecond }: FlowResult): number {
  return (1e9 * brokerCores) / deliveredPerSecond
}
