import type { Metric } from './ports/operator/node-status.ts'

type Builder = (name: string, help: string, read: () => number, labels?: Metric['labels']) => Metric

/** The name and help text of each counter, by its field in the statistics. */
type CounterTable<Stats> = {
  readonly [Field in keyof Stats as Stats[Field] extends number ? Field : never]?: readonly [string, string]
}

/** Returns builders of metrics whose names begin with `prefix`. A counter's name gets the suffix `_total`. */
export function metricBuilders(prefix = '') {
  const builder =
    (type: 'counter' | 'gauge', suffix: string): Builder =>
    (name, help, read, labels) => ({
      name: prefix + name + suffix,
      type,
      help,
      read,
      ...(labels && { labels }),
    })
  const counter = builder('counter', '_total')
  const counters = <Stats>(stats: () => Stats, table: NoInfer<CounterTable<Stats>>): Metric[] =>
    Object.entries(table as Record<string, readonly [string, string]>).map(([field, [name, help]]) =>
      counter(name, help, () => stats()[field as keyof Stats] as number),
    )
  return { counter, counters, gauge: builder('gauge', '') }
}

export const { counter, counters, gauge } = metricBuilders()
