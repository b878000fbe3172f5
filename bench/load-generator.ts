import { type Helper, startHelper } from './helper-process.ts'
import type { LoadApi } from './load/load-process.ts'
import type { Scope } from './scope.ts'
import { siblingScript } from './sibling-script.ts'

export type LoadGenerator = Helper<LoadApi>

export function startLoad(scope: Scope): LoadGenerator {
  return startHelper(scope, 'load', siblingScript(import.meta.url, './load/load-process'), [], 0)
}
