const WORKER_UP = `# HELP grapevine_worker_up 1 if the worker responded to this scrape, 0 if its other metrics are missing.
# TYPE grapevine_worker_up gauge
grapevine_worker_up`

/**
 * Merges the scrapes of several workers. Each sample gets a `worker` label, and samples are grouped by metric name, as
 * Prometheus requires. `scrapes` is indexed by worker, with undefined for a worker that did not respond.
 */
export function mergedMetrics(scrapes: readonly (string | undefined)[]): string {
  const families = new Map<string, { readonly head: string; readonly samples: string[] }>()
  for (const [worker, text] of scrapes.entries()) {
    const blocks =
      text === undefined ? [`${WORKER_UP} 0`] : [`${WORKER_UP} 1`, ...text.trimEnd().split('\n\n')]
    for (const block of blocks) {
      const lines = block.split('\n')
      const head = lines.filter(line => line.startsWith('#')).join('\n')
      const samples = lines.filter(line => line !== '' && !line.startsWith('#'))
      const [name = ''] = /(?<=# TYPE )\S+/.exec(head) ?? []
      const family = families.getOrInsert(name, { head, samples: [] })
      family.samples.push(...samples.map(sample => labelled(sample, `worker="${worker}"`)))
    }
  }
  return `${Array.from(families.values(), ({ head, samples }) => [head, ...samples].join('\n')).join('\n\n')}\n`
}

function labelled(sample: string, label: string): string {
  const labels = sample.indexOf('{')
  if (labels === -1) return sample.replace(' ', `{${label}} `)
  return `${sample.slice(0, labels + 1)}${label},${sample.slice(labels + 1)}`
}
