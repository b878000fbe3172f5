import { type Helper, startHelper } from '../helper-process.ts'
import type { Metric, Scenario } from '../scenarios/scenario.ts'
import { siblingScript } from '../sibling-script.ts'
import type { CallsApi } from './calls-process.ts'

/** Topic match times that were published for another broker on another machine. The exact match was among 10,000 subscriptions. */
const published = { publishedExactNs: 148, publishedWildcardNs: 212 }

interface CallsInit extends Pick<Scenario, 'id' | 'title' | 'description' | 'metrics' | 'budgets'> {
  readonly group?: string
  readonly run: (helper: Helper<CallsApi>) => Promise<Record<string, number>>
  /** Published figures that are added to the measured metrics for comparison. */
  readonly known?: Readonly<Record<string, number>>
}

/** Builds a scenario that runs a microbenchmark in a fresh process, on the broker's CPU core if pinning is available. */
function callsScenario({ run, known = {}, ...described }: CallsInit): Scenario {
  return {
    ...described,
    against: 'own',
    contestant: 'one process',
    async measure(context) {
      const figures = await run(
        startHelper(context, 'broker', siblingScript(import.meta.url, './calls-process')),
      )
      return { metrics: { ...figures, ...known } }
    },
  }
}

const ns = (key: string, title: string): Metric => ({ key, title, unit: 'ns', better: 'lower' })

/** Benchmarks of the routing indexes: match time, rate of remote changes and memory. */
export const matchScenarios: readonly Scenario[] = [
  callsScenario({
    id: 'mesh-match',
    group: 'mesh',
    title: 'Local index match',
    description:
      '10,000 filters, half of them with wildcards; exact: cycles through 5,000 topics; wildcard, miss: uncached ' +
      'topics; qlobber: its trie with the same filters, in the same process; published: reference figures from ' +
      'another machine',
    metrics: [
      ns('exactNs', 'exact'),
      ns('rememberedNs', 'cached'),
      ns('wildcardNs', 'wildcard'),
      ns('missNs', 'miss'),
      ns('qlobberExactNs', 'qlobber: exact'),
      ns('qlobberWildcardNs', 'wildcard'),
      ns('publishedExactNs', 'published: exact'),
      ns('publishedWildcardNs', 'wildcard'),
      { key: 'bytesPerSubscription', title: 'per subscription', unit: 'B', better: 'lower' },
    ],
    budgets: [
      { kind: 'at-most', value: 150 },
      { metric: 'rememberedNs', kind: 'at-most', value: 150 },
      { metric: 'wildcardNs', kind: 'at-most', value: 500 },
      { metric: 'missNs', kind: 'at-most', value: 500 },
    ],
    run: helper => helper.call('localMatch', { filters: 10_000, topics: 200_000, clients: 20_000 }),
    known: published,
  }),
  callsScenario({
    id: 'mesh-remote-match',
    group: 'mesh',
    title: 'Remote index match',
    description:
      '20 nodes with 500,000 exact filters each, then also 500 wildcard filters each; topics are uncached except ' +
      'in cached; qlobber: its trie with 100,000 of the filters; wasted: false positive nodes per 100 publishes ' +
      'with no subscribed node, or with one',
    metrics: [
      ns('exactNs', 'exact'),
      ns('rememberedNs', 'cached'),
      ns('missNs', 'miss'),
      ns('exactAmongWildcardsNs', 'among wildcards: exact'),
      ns('wildcardNs', 'wildcard'),
      ns('qlobberNs', 'qlobber: exact'),
      { key: 'tableMb', title: 'tables, MB', unit: '', better: 'lower' },
      { key: 'bytesPerFilter', title: 'per exact filter', unit: 'B', better: 'lower' },
      { key: 'bytesPerWildcard', title: 'per wildcard', unit: 'B', better: 'lower' },
      { key: 'wastedNobody', title: 'wasted, no subscriber', unit: '%', better: 'lower' },
      { key: 'wastedOne', title: 'wasted, one node', unit: '%', better: 'lower' },
    ],
    budgets: [
      { kind: 'at-most', value: 500 },
      { metric: 'missNs', kind: 'at-most', value: 500 },
      { metric: 'exactAmongWildcardsNs', kind: 'at-most', value: 500 },
      { metric: 'wildcardNs', kind: 'at-most', value: 500 },
      { metric: 'tableMb', kind: 'at-most', value: 40 },
      { metric: 'wastedNobody', kind: 'at-most', value: 1.5 },
      { metric: 'wastedOne', kind: 'at-most', value: 1.5 },
    ],
    run: helper =>
      helper.call('remoteMatch', {
        nodes: 20,
        filtersPerNode: 500_000,
        wildcardsPerNode: 500,
        topics: 200_000,
        trieFilters: 100_000,
      }),
  }),
  callsScenario({
    id: 'mesh-remote-changes',
    group: 'mesh',
    title: 'Remote index updates',
    description: 'added and removed filters of 20 nodes with 500,000 each, decoded from messages and applied',
    metrics: [{ key: 'changesPerSecond', title: 'applied', unit: '/s', better: 'higher' }],
    budgets: [{ kind: 'at-least', value: 1_000_000 }],
    run: helper => helper.call('remoteChanges', 20, 500_000, 1_000_000),
  }),
]

/** Benchmarks of encoding and decoding a message, for clients and between nodes. */
export const codecScenario = callsScenario({
  id: 'codecs',
  title: 'Message encoding and decoding',
  description: 'PUBLISH of 256 B, and the frame between nodes that carries it',
  metrics: [
    ns('decodedNs', 'PUBLISH decoded'),
    ns('encodedNs', 'encoded'),
    ns('encodedAgainNs', 're-encoded'),
    ns('frameEncodedNs', 'frame encoded'),
    ns('frameStampedNs', 'stamped'),
    ns('frameDecodedNs', 'decoded'),
  ],
  run: helper => helper.call('codecs', 200_000),
})
