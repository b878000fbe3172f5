import { withLoadingHeap } from '../../listeners/nursery.ts'
import { createNode } from './create-node.ts'

/** `createNode` for a process that has called `tuneProcess`. It collects garbage less often while the stored data loads. */
export const createTunedNode: typeof createNode = (config, components) =>
  withLoadingHeap(() => createNode(config, components))
