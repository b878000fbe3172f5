/**
 * Calculates how many encrypted writes (chunks) carry a node's forwards, assuming that all forwards to one peer in one event loop turn
 * share a chunk. A chunk costs far more than an additional message in it, so a forward is cheaper on a busier node.
 */

export interface Forwarding {
  /** Outgoing forwards per second, spread evenly over `peers`. */
  readonly perSecond: number
  readonly peers: number
  /** Messages that arrive per second, from clients and from peers. */
  readonly arrivals: number
  /** Minimum duration of a turn, if the node coalesces its input. */
  readonly turnMs?: number
}

/** Cap on CPU utilization, which keeps `arrivalsPerTurn` finite: about 18 at this value. */
const SHARE_MAX = 1 - 1e-9

/**
 * Returns the mean number of messages handled per event loop turn at CPU utilization `share`. A turn handles the
 * messages that arrived during the previous turn, or else the one that woke it. With Poisson arrivals and a turn length
 * proportional to its messages, n = n·share + e^(−n·share).
 */
export function arrivalsPerTurn(share: number): number {
  const busy = Math.min(share, SHARE_MAX)
  return root(1, 1 / (1 - busy), n => n * (1 - busy) - Math.exp(-n * busy))
}

/** Returns the encrypted writes (chunks) per second that carry a node's forwards, at CPU utilization `share`. */
export function chunksPerSecond(
  { perSecond, peers, arrivals, turnMs = 0 }: Forwarding,
  share: number,
): number {
  if (perSecond === 0) return 0
  const duringSleep = (arrivals * turnMs) / 1000
  const found = Math.max(arrivalsPerTurn(share), duringSleep + Math.exp(-duringSleep))
  // Probability that an arrival is forwarded to a given peer.
  const chance = Math.min(1, perSecond / arrivals / peers)
  return (arrivals / found) * peers * (1 - (1 - chance) ** found)
}

/** Returns `chunksPerSecond` at equilibrium: each chunk adds `chunkUs` of CPU time to `otherCores`, which raises the utilization. */
export function settledChunks(forwarding: Forwarding, chunkUs: number, otherCores: number): number {
  const cores = (share: number): number => otherCores + (chunksPerSecond(forwarding, share) * chunkUs) / 1e6
  const share = root(0, SHARE_MAX, candidate => candidate - cores(candidate))
  return chunksPerSecond(forwarding, share)
}

/** Finds the root of an increasing function by bisection. Returns the nearer bound if the interval has no root. */
function root(low: number, high: number, rising: (x: number) => number): number {
  for (let step = 0; step < 50; step++) {
    const middle = (low + high) / 2
    if (rising(middle) < 0) low = middle
    else high = middle
  }
  return high
}
