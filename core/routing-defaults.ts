/** Defaults of the `routing` configuration keys that the convergence simulation also uses. */
export const routingDefaults = { batchIntervalMs: 20, digestIntervalMs: 1000, barrierTimeoutMs: 2000 }
