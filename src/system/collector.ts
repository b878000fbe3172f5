import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Returns V8's `gc`, without defining it in the global scope. */
export function newCollector(): NodeJS.GCFunction {
  // `gc` exists only in contexts that are created after the flag is set.
  setFlagsFromString('--expose-gc')
  const collector = runInNewContext('gc') as NodeJS.GCFunction
  // V8 rejects cached code that was compiled under other flags, and processes differ in which modules they have loaded by now.
  setFlagsFromString('--no-expose-gc')
  return collector
}
