import type { Metric } from '../../../core/ports/operator/node-status.ts'

type Builder = (name: string, help: string, read: () => number) => Metric

/** Returns builders of unlabelled metrics whose names begin with `prefix`. A counter's name gets the suffix `_total`. */
export function metricBuilders(prefix = ''): { readonly counter: Builder; readonly gauge: Builder } {
  return {
    counter: (name, help, read) => ({ name: `${prefix}${name}_total`, type: 'counter', help, read }),
    gauge: (name, help, read) => ({ name: `${prefix}${name}`, type: 'gauge', help, read }),
  }
}
