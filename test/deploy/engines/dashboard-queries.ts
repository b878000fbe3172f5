import dashboard from '../../../deploy/monitoring/dashboard.json' with { type: 'json' }

interface Answer {
  readonly data: { readonly result: readonly { readonly value: readonly [time: number, value: string] }[] }
}

/** Returns the value of each series that a query selects. */
export async function query(prometheus: string, expression: string): Promise<number[]> {
  const response = await fetch(`${prometheus}/api/v1/query?query=${encodeURIComponent(expression)}`)
  if (!response.ok) throw new Error(`${expression}: ${await response.text()}`)
  const { data } = (await response.json()) as Answer
  return data.result.map(({ value }) => Number(value[1]))
}

/** Runs the Grafana dashboard's queries with "All" in each variable, and returns those that give no number. */
export async function queriesWithoutData(prometheus: string): Promise<string[]> {
  const expressions = [
    ...dashboard.panels.flatMap(({ targets }) => targets.map(({ expr }) => expr)),
    ...dashboard.templating.list.flatMap(
      variable => /^label_values\((.*), \w+\)$/.exec(variable.query)?.[1] ?? [],
    ),
  ]
  const empty: string[] = []
  for (const expression of expressions) {
    // Without this fallback of some tiles, they too have to find their metric.
    const filled = expression
      .replace(' or vector(0)', '')
      .replaceAll('$__rate_interval', '5m')
      .replaceAll(/\$\w+/g, '.*')
    if (!(await query(prometheus, filled)).some(Number.isFinite)) empty.push(filled)
  }
  return empty
}
