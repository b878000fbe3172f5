/** Runs a microbenchmark in a separate process, so that it has its own heap. Started by calls-scenarios.ts. */
import { serve } from '../helper-process.ts'
import { codecFigures } from './codecs.ts'
import { localMatchFigures } from './local-match.ts'
import { fillIndex, measureChanges } from './remote-changes.ts'
import { remoteMatchFigures } from './remote-match.ts'

const api = {
  localMatch: localMatchFigures,
  remoteMatch: remoteMatchFigures,
  codecs: codecFigures,
  remoteChanges: (nodes: number, filtersPerNode: number, changes: number) => ({
    changesPerSecond: measureChanges(fillIndex(nodes, filtersPerNode), nodes, changes),
  }),
}
export type CallsApi = typeof api
serve(api)
