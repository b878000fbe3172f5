import type { Publication } from '../../core/publication.ts'
import type { PublishTracer } from './publish-tracer.ts'
import type { TracedPublication } from './traced-publication.ts'

/** Receives each publication published on this node (not forwards or local-only messages), before it is routed. Must not throw. */
type Sampler = (publication: Publication) => void

/**
 * Shared per-node state that tells routing whether to trace or sample. With both off, the cost is a few field reads per publication.
 */
export class TracePoint {
  /** The publication currently being routed or delivered, if it is traced. */
  current: TracedPublication | undefined = undefined
  /** Set while a trace is running on this node. */
  tracer: PublishTracer | undefined = undefined
  /** Set while an operator watches the topic tree. */
  sampler: Sampler | undefined = undefined

  get isActive(): boolean {
    return this.tracer !== undefined || this.sampler !== undefined
  }
}
