import type { Publication } from '../../core/publication.ts'
import type { PublishTracer } from './publish-tracer.ts'
import type { TracedPublication } from './traced-publication.ts'

/** Receives each publication published on this node (not forwards or local-only messages), before it is routed. Must not throw. */
type Sampler = (publication: Publication) => void

/**
 * Shared per-node state that tells routing whether to trace or sample. With both off, the cost is a few field reads per publication.
 */
export class TracePoint {
  /** True while there is a tracer or a sampler. */
  isActive = false
  /** The publication currently being routed or delivered, if it is traced. */
  current: TracedPublication | undefined = undefined
  #tracer: PublishTracer | undefined
  #sampler: Sampler | undefined

  /** Set while a trace is running on this node. */
  get tracer(): PublishTracer | undefined {
    return this.#tracer
  }

  set tracer(tracer: PublishTracer | undefined) {
    this.#tracer = tracer
    this.isActive = (tracer ?? this.#sampler) !== undefined
  }

  /** Set while an operator watches the topic tree. */
  get sampler(): Sampler | undefined {
    return this.#sampler
  }

  set sampler(sampler: Sampler | undefined) {
    this.#sampler = sampler
    this.isActive = (sampler ?? this.#tracer) !== undefined
  }
}
