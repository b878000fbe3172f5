import type { Checker } from './checker.ts'

/** Invariant 21: the cluster settles once faults have ended. Also reports uncaught errors and dropped messages. */
export const comesToRest: Checker = ({ unsettled, uncaughtErrors, dropped, endMs }) => [
  ...unsettled.map(detail => ({ invariant: 21, atMs: endMs, detail })),
  ...uncaughtErrors.map(detail => ({ invariant: 0, atMs: endMs, detail })),
  ...Object.entries(dropped)
    .filter(([, count]) => count > 0)
    .map(([counter, count]) => ({
      invariant: 1,
      atMs: endMs,
      detail: `${counter} is ${count}, although no limit could have been reached`,
    })),
]
