import type { Metric } from './ports/operator/node-status.ts'

type Builder = (name: string, help: string, read: () => number, labels?: Metric['labels']) => Metric

/** Returns builders of metrics whose names begin with `prefix`. A counter's name gets the suffix `_total`. */
export function metricBuilders(prefix = ''): { readonly counter: Builder; readonly gauge: Builder } {
  const builder =
    (type: 'counter' | 'gauge', suffix: string): Builder =>
    (name, help, read, labels) => ({
      name: prefix + name + suffix,
      type,
      help,
      read,
      ...(labels && { labels }),
    })
  return { counter: builder('counter', '_total'), gauge: builder('gauge', '') }
}

export const { counter, gauge } = metricBuilders()
