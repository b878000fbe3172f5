/** Where a running node can be reached. */
export interface NodeEndpoints {
  readonly nodeId: string
  /** The URLs that clients connect to, plain MQTT first. */
  readonly listeners: readonly string[]
  readonly adminUrl: string
  readonly pid: number
}

/** Several nodes on this machine, in one or more processes. */
export interface RunningNodes {
  /** The nodes that have started listening, by id. A node whose process has died is absent until it listens again. */
  readonly nodes: ReadonlyMap<string, NodeEndpoints>
  /** Rejects on a fatal failure; never resolves. */
  readonly failed: Promise<never>
  /** Stops every node within a bounded time. Idempotent. */
  stop(): Promise<void>
}
