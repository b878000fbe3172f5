import type { BasePorts } from '../../../core/ports/base-ports.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { LoopClock } from '../../../core/ports/clock.ts'
import type { Closers } from './closers.ts'
import type { NodeComponents } from './node-components.ts'
import type { NodeHooks } from './node-hooks.ts'

/** The input of the phases of `createNode`. Each phase adds the components that it opens to `closers`. */
export interface Startup {
  readonly config: NodeConfig
  readonly components: NodeComponents
  readonly ports: BasePorts & { readonly clock: LoopClock }
  readonly closers: Closers
  readonly hooks: NodeHooks
}
