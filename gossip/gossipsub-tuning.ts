/**
 * The broker's gossipsub mesh options, which the convergence simulation varies.
 *
 * Flooding reaches every node in one hop, except siblings (see `areSiblings`), which get deltas over their links. Relaying only replaces
 * lost copies and costs each node a message per copy, so the mesh degree is small. IHAVE announcements are off: digests detect losses.
 */
export const gossipsubTuning = {
  floodPublish: true,
  D: 2,
  Dlo: 1,
  Dhi: 3,
  Dout: 0,
  Dscore: 1,
  Dlazy: 0,
  gossipFactor: 0,
  /** Interval of mesh maintenance, in ms. Flooding does not need it, but peer scores are cached for this long. */
  heartbeatInterval: 3000,
}
