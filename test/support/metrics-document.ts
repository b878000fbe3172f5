interface DescribedMetric {
  readonly name: string
  readonly type: string
  readonly help: string
  /** Label names and their values, excluding the histogram label `le`. */
  readonly labels: ReadonlyMap<string, ReadonlySet<string>>
}

const UNITS: readonly (readonly [RegExp, string])[] = [
  [/_seconds(_total|_max)?$/, 'seconds'],
  [/_(ms|milliseconds)(_total|_max)?$/, 'milliseconds'],
  [/_bytes(_sent)?(_total|_max)?$/, 'bytes'],
]

/** Labels whose values depend on the configuration, so the sample node's values are not listed. */
const CONFIGURED_LABELS = new Set(['webhook', 'connector', 'partition', 'queue', 'rule'])

/** Parses a Prometheus text scrape into its metrics, in the order served. */
export function describedMetrics(scrape: string): readonly DescribedMetric[] {
  const metrics = new Map<string, { type: string; help: string; labels: Map<string, Set<string>> }>()
  let name = ''
  for (const line of scrape.split('\n')) {
    const [, kind, metric, text] = /^# (HELP|TYPE) (\S+) (.*)$/.exec(line) ?? []
    if (metric !== undefined && text !== undefined) {
      name = metric
      const described = metrics.get(name) ?? { type: '', help: '', labels: new Map<string, Set<string>>() }
      metrics.set(name, kind === 'HELP' ? { ...described, help: text } : { ...described, type: text })
      continue
    }
    for (const [, label = '', value = ''] of line.matchAll(/[{,](\w+)="([^"]*)"/g)) {
      if (label === 'le') continue
      const labels = metrics.get(name)?.labels
      labels?.set(label, (labels.get(label) ?? new Set()).add(value))
    }
  }
  return [...metrics].map(([metric, described]) => ({ name: metric, ...described }))
}

/** Returns docs/reference/METRICS.md, not yet formatted. */
export function metricsMarkdown(scrape: string): string {
  const rows = describedMetrics(scrape).map(({ name, type, help, labels }) => {
    const unit = UNITS.find(([pattern]) => pattern.test(name))?.[1] ?? ''
    const labelled = [...labels]
      .map(([label, values]) =>
        CONFIGURED_LABELS.has(label) ? `\`${label}\`` : `\`${label}\`: ${[...values].join(', ')}`,
      )
      .join('; ')
    return `| \`${name}\` | ${type} | ${unit} | ${labelled} | ${help.replaceAll('|', '\\|')} |`
  })
  return [
    '# Metrics',
    '',
    'The metrics that a node serves at `/metrics`, in the Prometheus text format. Generated from a running node by ' +
      '`npm run references`; do not edit. Counters start at 0 with the process, and metrics without a unit are counts. ' +
      'With `node.workers`, every sample has a `worker` label, and `grapevine_worker_up` is 0 for a worker that did not respond.',
    '',
    '| metric | type | unit | labels | meaning |',
    '| --- | --- | --- | --- | --- |',
    ...rows,
    '',
  ].join('\n')
}
