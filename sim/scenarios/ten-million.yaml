# Ten million clients on 20 machines, each client changing one subscription per hour. A run takes minutes, so the
# scenario has one seed; add --seeds 6 for confidence intervals and a verdict.
mode: [gossip, etcd]
nodes: 20
nodeWorkers: 15
changesPerSecond: 2778
unsubscribeShare: 0.5
# The turn length that the broker's coalescing policy chooses for this fleet in `sim capacity`.
turnMs: 6
warmUpSeconds: 2
seconds: 2
