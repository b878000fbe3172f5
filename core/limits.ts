const MEMBERS_MAX = 320
/** Each member's current incarnation, its promoted replica, and those before two rolling restarts. */
const INCARNATIONS_MAX = 4 * MEMBERS_MAX

/**
 * The fixed limits of a node, which are not configuration keys (PROTOCOL 1.7). Comments say what happens when a limit
 * is reached; "(counted)" means that a metric records it.
 */
export const limits = {
  /** Longer client ids are refused with 0x85 (v5) or 2 (v3.1.1). */
  clientIdBytesMax: 256,
  /** Size of a CONNECT; a longer one is refused with 0x95 (v5) or 5 (v3.x). Without user properties, a CONNECT is at most about 640 KiB. */
  connectPacketBytesMax: 1024 * 1024,
  /**
   * Total size of the large packets (over `ordinaryConnectBytesMax` each) of clients not yet accepted. A client whose packet would exceed
   * the total is refused.
   */
  connectBytesTotalMax: 64 * 1024 * 1024,
  ordinaryConnectBytesMax: 4096,
  /** A connection that is not established this long after it opened is closed, unless its credentials are being checked. */
  connectTimeoutMs: 10_000,
  /** Time for a TLS handshake, after which `connectTimeoutMs` starts. */
  tlsHandshakeTimeoutMs: 60_000,
  /** Concurrent TLS handshakes per process that may take longer than `connectTimeoutMs`. */
  slowTlsHandshakesMax: 1024,
  /** Bytes read ahead from a paused client; `readAheadBytesMin` applies once all clients together hold `readAheadBytesTotalMax`. */
  readAheadBytesMax: 1024 * 1024,
  readAheadBytesMin: 64 * 1024,
  readAheadBytesTotalMax: 64 * 1024 * 1024,
  /** How long a closed connection's waiting QoS 0 messages are still published. The rest is discarded and counted. */
  detachedInputMs: 60_000,
  /** Replaces `readAheadBytesMax` in a long pause without a rate limit, while half of `readAheadBytesTotalMax` is free. */
  readAheadLongPauseBytesMax: 16 * 1024 * 1024,
  /**
   * Bytes read ahead to reach the acknowledgements of a client that waits for a slow subscriber while publishers wait for its own queue,
   * and the total for all clients. Beyond either, clients that respond to each other stall until backpressure times out.
   */
  readAheadHeldBytesMax: 128 * 1024 * 1024,
  readAheadHeldBytesTotalMax: 256 * 1024 * 1024,
  /** Log lines per interval (usually a minute) for each cause of ended connections, and for denied requests; one more sums up the rest. */
  loggedLinesMax: 30,
  loggedLinesPerClientMax: 5,
  /** Length at which `printable` truncates a client id, user name or topic for a log line. */
  loggedNameLengthMax: 128,
  loggedDetailLengthMax: 512,
  /**
   * Concurrent password hashes, which share threads with disk I/O. Once `loginsWaitingMax` logins wait, further ones that need a hash are
   * refused as busy.
   */
  loginHashesMax: 2,
  loginsWaitingMax: 20_000,
  /** Client ids whose recent connect or publish rate is tracked, and as many users and addresses; up to twice as many of each are kept. */
  recentClientsMin: 10_000,
  /** Rapid reconnects of one client id per minute, unless `clientConnectsPerMinute` is set; more ban the id for `flappingBanMs`. */
  flappingConnectsPerMinuteMax: 300,
  /** Clients, users and addresses that may be banned at one time. */
  bansMax: 10_000,
  /** No queue is declared once this many exist. Concurrent declarations, such as those from the configuration, can exceed it. */
  queuesMax: 1000,
  queuePartitionsMax: 64,
  /** Characters of the error that a dead letter keeps. */
  deadLetterErrorLengthMax: 500,
  /** Per queue partition: message ids kept for deduplication, and consumer acknowledgements that its owner has not confirmed. */
  queueIdsMax: 65_536,
  /** Filters per durable queue, and topic mappings per bridge. */
  queueFiltersMax: 1000,
  queueFilterLevelsMax: 128,
  /** Topics in each of a client's authorization caches; a full one is cleared. Topics above `aclCacheTopicLengthMax` are never cached. */
  aclCacheEntriesMax: 128,
  aclCacheTopicLengthMax: 512,
  /** Filters per SUBSCRIBE, equal to the default limit per session; each excess filter is refused (0x97 Quota exceeded in v5). */
  filtersPerSubscribeMax: 10_000,
  /** Output buffered for one client; beyond it QoS 0 is dropped (counted) and QoS ≥ 1 stays in the session. */
  clientOutputBytesMax: 8 * 1024 * 1024,
  /** Unused output buffers kept for reuse, per size class; further ones are garbage-collected. */
  freeOutputBytesMax: 16 * 1024 * 1024,
  /** A retained replay pauses at this much buffered output, which leaves the rest for live messages. */
  replayOutputBytesMax: 512 * 1024,
  /** Limits of a connection's held live messages (PROTOCOL 10.5 and 10.13), and of a worker's. At a limit, they are sent out of turn. */
  heldMsMax: 10_000,
  heldBytesMax: 4 * 1024 * 1024,
  heldBytesTotalMax: 64 * 1024 * 1024,
  /** Unless `sessions.inflightMax` is set: the in-flight window without a Receive Maximum, and the highest one that is honoured. */
  inflightDefault: 32,
  requestedInflightMax: 1024,
  /**
   * Bytes in flight at which a wide window closes; `wideWindowBytesMin` applies once all sessions have `inflightBytesTotalMax` in flight.
   */
  wideWindowBytesMax: 16 * 1024 * 1024,
  wideWindowBytesMin: 512 * 1024,
  inflightBytesTotalMax: 256 * 1024 * 1024,
  /** Unless `queues.sessionBytesMax` is set: the queue of a session that is not stored. Beyond it, the client is disconnected. */
  unstoredSessionBytesMax: 16 * 1024 * 1024,
  /** Headroom above `queues.sessionBytesMax` for messages that still reach a connected client's queue, until backpressure times out. */
  sessionExcessBytesMax: 32 * 1024 * 1024,
  /** Like `sessionExcessBytesMax`, above `queues.sessionMessagesMax`. Beyond either headroom, messages are dropped (counted). */
  sessionExcessMessagesMax: 65_536,
  /**
   * Messages, and KiB, of a session's queue that are held in memory or read at a time (eight times as many for a connector). The rest of a
   * persistent session's queue is normally only on disk.
   */
  queueWindow: 512,
  /** Sessions per minute whose first dropped message is logged; the others are summarized. */
  fullSessionsNamedPerMinuteMax: 100,
  /** Listen backlog; short backlogs make connection storms wait a second for a SYN retry. */
  listenBacklog: 8192,
  /** Topics in a routing cache. A full cache is cleared, except that `RemoteIndex` overwrites single slots. */
  topicCacheEntriesMax: 8_192,
  /** Topic names that a PUBLISH decoder caches by their bytes. A power of two. */
  decodedTopicsMax: 16_384,
  /** Subscribers or nodes across all entries of a routing cache. */
  topicCacheItemsMax: 1_000_000,
  /** Trie nodes visited to match a topic against the peers' wildcard filters; beyond it every peer with such a filter matches (counted). */
  wildcardVisitsMax: 2048,
  /**
   * Wildcard filters of one shape (filter-shape.ts) that are announced verbatim; more normally go into the Bloom filter. Shared
   * subscriptions, queue filters and filters of shapes beyond `wildcardShapesMax` stay verbatim.
   */
  verbatimWildcardsPerShapeMax: 64,
  /** Distinct filter shapes (filter-shape.ts) looked up by hash, at one probe each; further shapes use the trie. */
  wildcardShapesMax: 32,
  /** How long the hashed filters of an ended session stay announced, in case its client returns. */
  filterLingerMs: 60_000,
  /** Heap for those filters, enough for about 250,000; further ones are withdrawn at once. */
  lingeringFilterBytesMax: 32 * 1024 * 1024,
  /** An offline session with more subscriptions than this is not converted to the compact (packed) form. */
  packedSubscriptionsMax: 128,
  /** Supported members, not counting promoted replicas. More can join, but the log and `grapevine status` then warn. */
  membersMax: MEMBERS_MAX,
  /** Per-member rate limiters in `SessionChannel`, and the members that `sim capacity` can model. */
  clusterNodesMax: 1024,
  /** Match results for longer topics are not cached. */
  cachedTopicLengthMax: 512,

  /** Upper bound of `mqtt.packetBytesMax`, so that every publication fits into a peer frame. */
  packetBytesMax: 16 * 1024 * 1024,
  /** Size of a message from a bridge, a link or Kafka: `packetBytesMax`, and room for the prefix and markers that it gains on its way. */
  importedPacketBytesMax: 16 * 1024 * 1024 + 128 * 1024,
  /** Size of a frame between brokers; a longer announced length closes the peer stream. */
  peerFrameBytesMax: 17 * 1024 * 1024,
  /** Timeout for an admin request that one node relays to another. */
  memberRequestTimeoutMs: 8000,
  /** Bytes queued per peer and channel; beyond it `PeerTransport.send` returns false. Also the byte limit beside `forwardUnacceptedMax`. */
  peerQueueBytesMax: 32 * 1024 * 1024,
  /** QoS ≥ 1 publications that one peer has not yet accepted, while its outbox is not in use; publishers of further ones are paused. */
  forwardUnacceptedMax: 65_536,
  /** Message ids kept per origin incarnation for deduplication; as many again for ids that arrive out of order. */
  seenNumbersMax: 65_536,
  /** Incarnations whose publication ids are kept; beyond it the least recently active one is evicted. */
  seenIncarnationsMax: INCARNATIONS_MAX,
  /**
   * Offline nodes for which messages are spooled. Beyond it, the node that has been offline longest among those with an empty
   * outbox is forgotten. An outbox that holds messages is never evicted.
   */
  offlineNodesMax: 1024,
  /** Retired member ids that every node keeps in memory. The oldest become former members before the horizon has passed (PROTOCOL 7.5). */
  retiredNodesMax: 1024,
  /** Default of `coordination.memberHorizonMs`: seven days. */
  memberHorizonMs: 604_800_000,
  /** A session that has been offline for longer may end in a shortage (PROTOCOL 7.6): seven days. */
  abandonedAfterMs: 604_800_000,
  /** Refused shared-subscription publications remembered per peer, so that a resend after a link loss is refused too. */
  refusalsMax: 1024,
  /**
   * Dispatch attempts for a shared-subscription message that prefer members with space for it; `sharedOffersPerNode` × nodes if that is
   * more.
   */
  sharedOffersMin: 64,
  sharedOffersPerNode: 3,
  /**
   * Further attempts after those of `sharedOffersMin`, which accept any member that may read the topic; one per node if that is more. Then
   * the message is dropped.
   */
  sharedFallbackAttemptsMin: 8,
  /** How long a node's refusal of a shared-subscription message is remembered when choosing a node for the group. */
  sharedRefusalMs: 100,
  /** Average messages per member at which the counts that measure a shared subscription's unevenness are halved. */
  sharedTallyPerMemberMax: 128,
  /** Messages per member below which the unevenness of a shared subscription is not reported. */
  sharedTallyPerMemberMin: 16,
  /**
   * Publications of a peer's outbox that are read into memory before the peer accepts them. An overloaded peer takes a second per round
   * trip, and must still receive more than its senders add.
   */
  outboxWindowMessagesMax: 8192,
  outboxWindowBytesMax: 2 * 1024 * 1024,
  /** Memory for the resync changes that a replica applies atomically; a larger resync leaves it ineligible for failover meanwhile. */
  replicaChangesBytesMax: 16 * 1024 * 1024,
  /** Bytes of changes buffered for a lagging replica; beyond it they are dropped, and a replica that misses any needs a full resync. */
  replicaBacklogBytesMax: 64 * 1024 * 1024,
  /** Operations that the local store accepts between two commits. The rest of a burst waits, but a batch is never split. */
  writeOperationsMax: 8192,
  writeBytesMax: 2 * 1024 * 1024,
  /** Unacknowledged payload of one connection at which the node stops reading from it, while writes exceed the two limits above. */
  unacknowledgedBytesMax: 512 * 1024,
  /**
   * Once an atomic write, such as the fan-out of a QoS 2 message, exceeds this, further copies for offline persistent sessions are
   * written one by one. A crash before the last of them can make the publisher's retransmission deliver the message twice.
   */
  atomicWriteBytesMax: 256 * 1024 * 1024,
  /** From this size on, a message's receivers share its payload in the journal, in output buffers and in migration frames. */
  sharedPayloadBytesMin: 2 * 1024,
  /** Up to this size, a payload is copied for its first receiver, which is cheaper than sharing it if there is no second one. */
  mediumPayloadBytesMax: 64 * 1024,
  /**
   * Recent writes whose keys the change log keeps. After this node restarts, a replica that lacks older writes is compared with this node's
   * whole store.
   */
  changeLogEntriesMax: 4096,
  /** Message ids that `SeenJournal` keeps on disk, and as many for shared subscriptions. A restart forgets older ids. */
  seenIdsKeptMax: 65_536,
  /** Periods in a node's retained coverage; beyond it the shortest gap between two of them is closed. */
  coveragePeriodsMax: 64,
  /** Incarnations whose latest retained digest time is kept, for their late wills. */
  digestTimesMax: INCARNATIONS_MAX,
  /** Dead incarnations that a node tracks for claims. The grace period of an evicted one starts again, or counts from its death record. */
  noticedDeathsMax: 1024,
  /** Pauses of its process that a `PauseDetector` keeps. Older ones count as running time. */
  pausesMax: 32,
  /** Memory for tombstones of retained messages; beyond it the oldest are dropped as if they had expired (counted; PROTOCOL 10.2). */
  retainedTombstoneBytesMax: 64 * 1024 * 1024,
  /**
   * Younger tombstones may exceed that limit: a deletion must reach all members, and their coverage must show it, before it is forgotten.
   */
  retainedTombstoneMsMin: 30_000,
  /** Size of the LRU cache for payloads of large retained messages that other nodes store. */
  retainedCacheBytesMax: 64 * 1024 * 1024,
  /** Size of the FIFO cache for retained messages whose payloads are on this node's disk; at most an eighth of the heap. */
  retainedReadBytesMax: 96 * 1024 * 1024,
  /** That cache is compacted only once its stale items take as much memory as this many with short topics. */
  retainedStalePayloadsMin: 1000,
  /** From this many retained entries, more than that cache can hold, a node checkpoints its index and caches payloads only on reads. */
  retainedLargeStoreEntries: 200_000,
  /** Unacknowledged batches of retained messages to one member; beyond it, messages are forwarded to that member one by one. */
  retainedBatchesMax: 64,
  /** Time within which a member that has not confirmed a subscription is assumed to learn of it, or to lose its link (PROTOCOL 10.8). */
  retainedUnconfirmedMs: 10_000,
  /** Concurrent fetches of retained payloads from other nodes; later ones wait. */
  retainedFetchesMax: 64,
  /** Total payload size of the concurrent fetches; a larger payload is fetched alone. */
  retainedFetchBytesMax: 32 * 1024 * 1024,
  /** If a node has not answered a payload fetch within this time, another node is asked as well. */
  retainedFetchHedgeMs: 2000,
  /**
   * Time from the first request for a retained payload after which a failed fetch is not retried; the message is then not delivered
   * (counted).
   */
  retainedFetchMs: 5000,
  /**
   * Minimum time from the last membership change to the scan that rebalances large retained payloads, so that a quick restart does not move
   * them.
   */
  retainedSettleMs: 10_000,
  /** Younger payloads are rebalanced at once, because a holder that has left may have failed before it received them. */
  retainedRecentMs: 30_000,
  /** Memory held by unsent responses to one peer in retained-message comparisons, mainly topic lists; beyond it its link is closed. */
  retainedRequestedBytesMax: 64 * 1024 * 1024,
  /** Average rate of retained-message comparisons that one peer may request; beyond it and the burst allowance, its link is closed. */
  retainedPassesPerSecondMax: 20,
  retainedPassesBurstMax: 200,
  /** Size of a gossip message; larger interest changes are split or pulled by stream. */
  gossipMessageBytesMax: 128 * 1024,
  /** Interest deltas buffered per origin while an earlier one is missing; beyond it they are dropped and pulled. */
  gossipBufferedDeltasMax: 1024,
  gossipBufferedBytesMax: 8 * 1024 * 1024,
  /** Interest deltas per second in the whole cluster up to which gossip may carry them; beyond it they are sent over each peer's link. */
  gossipMessagesPerSecondMax: 100,
  /** Members from which a busy cluster with workers relays deltas and flush rounds (PROTOCOL 8.8). */
  relayMembersMin: 40,
  /** Average rate of gossip messages from one member; beyond it and the burst allowance, its link is closed. */
  gossipDeltasPerSecondMax: 200,
  gossipDeltasBurstMax: 2_000,
  /** Average rate of interest bytes from one peer; beyond it and the burst allowance, its link is closed. */
  interestBytesPerSecondMax: 32 * 1024 * 1024,
  interestBytesBurstMax: 256 * 1024 * 1024,
  /** Average rate of repair requests from one peer; beyond it and the burst allowance, its link is closed. */
  interestPullsPerSecondMax: 1,
  interestPullsBurstMax: 20,
  /**
   * Verbatim wildcard filters and shared subscriptions accepted from one peer. With more, its interest counts as unknown and matches every
   * topic, and each repair that it sends closes its link.
   */
  interestPatternsMax: 2_000_000,
  /** Size on disk of an offline node's last interest; a larger one is kept only in memory. */
  offlineInterestBytesMax: 32 * 1024 * 1024,
  /** Pending waits per barrier level, such as those of SUBACKs; a further one ends at once, as if it had timed out. */
  barrierWaitsMax: 250_000,
  /** How long the `settled` barrier waits for confirmations once they are due (PROTOCOL 1.4). SUBACK then follows anyway. */
  settledMs: 200,
  /** For this long after a suspension, `settled` also waits for the members without a link, which are probably about to reconnect. */
  relinkMs: 5000,

  /** Size of a value in the coordination store; larger writes are refused. */
  coordinationValueBytesMax: 64 * 1024,
  /** Size of one interest record in the coordination store; a larger value is split into several records. */
  routeValueBytesMax: 32 * 1024,
  /** Changes in one transaction that writes interest to the coordination store. */
  routeWriteChangesMax: 96,
  routeWriteBytesMax: 512 * 1024,
  /** Interest changes waiting to be written to the coordination store; beyond it a full snapshot replaces them. */
  routeQueueBytesMax: 8 * 1024 * 1024,
  /** Size of the interest change log in the coordination store that forces a new snapshot; a smaller snapshot is rewritten sooner. */
  routeLogBytesMax: 1024 * 1024,
  /** Entries in the interest change log; beyond it a new snapshot is written. A large snapshot allows more. */
  routeLogValuesMax: 512,
  /**
   * Default quota of a managed etcd, and the largest that etcd recommends. Its own default of 2 GiB is too small for ten million sessions.
   */
  managedEtcdQuotaBytes: 8 * 1024 * 1024 * 1024,
  /** The share of the coordination store's quota up to which etcd mode may fill it. Persistent sessions are refused from 0.8. */
  etcdQuotaShareMax: 0.7,
  /** The rates up to which a dry run accepts etcd mode. Each takes about 40 % of a core of etcd: 370 µs per write, 8 µs per event. */
  etcdModeWritesPerSecondMax: 1000,
  etcdModeWatchEventsPerSecondMax: 50_000,
  /** Operations in a coordination transaction's longest list, plus the same count for its largest nested transaction (etcd's default). */
  coordinationTransactionOpsMax: 128,
  /** Past events an embedded coordination store keeps for watchers that start from an older revision. */
  coordinationHistoryEventsMax: 100_000,
  /** Session ownership claims in flight to the coordination store; later ones wait. */
  claimsInFlightMax: 1024,
  /**
   * Ownership claims waiting to be sent; later ones are refused as unavailable. Also bounds the queued record updates, and the refused
   * claims that are remembered because their writes may still be applied.
   */
  claimsWaitingMax: 250_000,
  /** Queued ownership releases; a release beyond it leaves its record to the next claim or scan (PROTOCOL 4.5). */
  releasesWaitingMax: 250_000,
  /** Pause between scans for the session records that name this node but have no session (PROTOCOL 4.5). */
  ownRecordScanIntervalMs: 86_400_000,
  /** Size of a control frame on the `session` channel, such as a request for a session; a longer one closes the link. */
  sessionFrameBytesMax: 4096,
  /** Average rate of session migration frames from one member; beyond it and the burst allowance, its link is closed. */
  sessionFramesPerSecondMax: 20_000,
  sessionFramesBurstMax: 200_000,
  /** Like `sessionFramesPerSecondMax`, in bytes. Frames of a session snapshot that this node requested are exempt. */
  sessionBytesPerSecondMax: 128 * 1024 * 1024,
  sessionBytesBurstMax: 2 * 1024 * 1024 * 1024,
  /** Data per frame of a migrating session's snapshot; the last part of a frame, such as a message, may take it beyond this. */
  transferFrameBytes: 48 * 1024,
  /** Data per frame of a migrated session's remaining queue (tail); the last message may exceed it. One frame is in flight at a time. */
  tailFrameBytes: 96 * 1024,
  /** Unsent messages that migrate before the client is served; the rest follows in the tail. See also `mergeMessagesMax`. */
  snapshotMessagesMax: 256,
  /** Like `snapshotMessagesMax`, in bytes. */
  snapshotBytesMax: 256 * 1024,
  /** Messages that a session keeps in memory while tails are pending. A queue up to this length then migrates in one snapshot. */
  mergeMessagesMax: 1024,
  /** Like `mergeMessagesMax`, in bytes. */
  mergeBytesMax: 1024 * 1024,
  /** Messages that a node loads to merge them into a session that returns to it. With more, the return waits until they are forwarded. */
  returnMessagesMax: 16_384,
  /** Like `returnMessagesMax`, in bytes. */
  returnBytesMax: 32 * 1024 * 1024,
  /** New messages that a node stores for a migrated session even if its reserve is spent. Further forwards wait for the new owner. */
  departureBacklogBytes: 4 * 1024 * 1024,
  /** A queue partition that has consumers and holds less than this takes forwards during any shortage. */
  consumedQueueBytes: 256 * 1024,
  /** Filters for which a node reports that it has no space, counting 64 bytes extra per level. Forwards for further ones are deferred. */
  backlogReportBytesMax: 2 * 1024 * 1024,
  /** Timeout for a migrating session to arrive. */
  transferMs: 20_000,
  /**
   * Previous owners from which a migrated session still accepts queued messages; beyond it the oldest is dropped, unless it has a backlog.
   */
  tailMarksMax: 8,
  /** Longest wait of a migrated session for older messages that a live member holds; newer ones then overtake them (counted). */
  tailWaitMs: 30_000,
  /** Ids kept per session to deduplicate messages that arrive both directly and from an old owner; beyond it duplicates are possible. */
  tailIdsMax: 65_536,
  /** Like `tailIdsMax`, for all sessions of a node together. */
  tailIdsTotalMax: 1_000_000,
  /** Ids kept of a migrating backlog: this many from its start, and from each point at which the session had migrated before. */
  segmentIdsMax: 8192,
  /** Outbox publications of a client that migrate with its session. With more, none migrate, and later ones may overtake them (counted). */
  pendingForwardsMax: 10_000,
  /** Like `pendingForwardsMax`, in bytes. */
  pendingForwardBytesMax: 8 * 1024 * 1024,
  /**
   * Deduplication watermarks of a migrated session: per incarnation, the message number up to which it has received everything.
   * Beyond it the least recently raised one is dropped, and a late duplicate from that incarnation may be delivered.
   */
  watermarksMax: INCARNATIONS_MAX,
  /** Message ids that a migrated session remembers above its deduplication watermarks; beyond it a duplicate is possible. */
  idsAboveWatermarksMax: 256,
  /**
   * Ranges of message numbers that a migrated session may be missing; beyond it, retransmissions from the oldest incarnations do not
   * reach the session.
   */
  gapsMax: 2 * INCARNATIONS_MAX,
  /** Shared-subscription messages of ended sessions redistributed per event-loop turn; the turn's last batch may exceed it. */
  orphanedMessagesPerTurnMax: 256,
  /** Shared-subscription messages of one session that are redistributed before waiting for their acceptance. */
  orphanedPageMessagesMax: 256,
  /** Time without an acknowledgement, or without reading, after which a member of a shared subscription is skipped. */
  sharedStallMs: 2000,
  /** Like `sharedStallMs`, under `sticky` and `hash-topic`, where skipping a member costs the order of its keys. */
  sharedKeyedStallMs: 5000,
  /** Replaces `sharedKeyedStallMs` until a member's first acknowledgement has shown its pace. */
  sharedKeyedFirstStallMs: 10_000,
  /** The most to which `sharedKeyedStallMs` is extended for a member that is known to be slow. */
  sharedKeyedStallMsMax: 60_000,
  /** Time for a disconnected member to return before its QoS 1 messages in flight move to another member. */
  sharedGraceMs: 5000,
  /** Unread output above which a member of a shared subscription counts as busy. */
  sharedReadyBytesMax: 256 * 1024,
  /** Ids of received wills that a session keeps for deduplication. Older wills may be repeated. */
  recentWillIdsMax: 128,
  /** Wills of a node's own clients that await confirmation. Further ones wait for their turn, unless their client returns. */
  willsInFlightMax: 512,
  /** Number and size of the delivered wills that a node keeps, to repeat one after an older status of its client. */
  deliveredWillsMax: 16_384,
  deliveredWillBytesMax: 1024,
  /** Concurrent session requests that go through the coordination store because the owner has no link to this node; more fail at once. */
  handoffsInFlightMax: 64,
  /** Concurrent migration offers of a draining node, and consecutive offers to the same member. */
  drainOffersInFlightMax: 256,
  /** The longest drain of a stopping node, unless `sessions.drainTimeoutMs` is set. */
  stopDrainMsMax: 600_000,
  /** Sessions that one rebalance request migrates, or clients that it disconnects. */
  rebalanceStepMax: 500,
  /** Sessions or retained messages scanned for one page of a listing; the page may then be short, and the next one continues. */
  listedPerPageMax: 20_000,
  /** Entries in each of the top-level lists of subscribers, nodes and groups that `explain` returns; the rest is only counted. */
  explainedItemsMax: 100,
  explainedReasonsMax: 16,
  /** Active traces on one node, wherever they started; more are refused. */
  tracesMax: 8,
  traceSecondsMax: 600,
  /** Publications that one trace may follow per node. */
  traceCountMax: 1000,
  /** Spans kept per trace; the excess is omitted and counted. */
  traceSpansMax: 20_000,
  /** Events per span; the excess is omitted. */
  traceEventsMax: 128,
  /** Recipients whose outcomes a trace shows, per message and node; the rest is only counted. */
  traceRecipientsMax: 100,
  /** Size of a trace frame between nodes; a longer one closes the link, and a span that does not fit is omitted. */
  traceFrameBytesMax: 128 * 1024,
  /** Filters that a node samples at one time for the topic tree; the least recently requested one is evicted. */
  sampledFiltersMax: 4,
  /** Topics kept per sampled filter. The second half is reserved for branches of the topic tree that have few topics. */
  sampledTopicsMax: 1000,
  /** Messages examined per sampled filter and second, and retained messages examined per request. */
  sampledPerSecondMax: 5000,
  /** Characters of a topic in the topic tree; longer topics are left out. */
  sampledTopicLengthMax: 1024,
  /** Subscriptions of a session that the admin API shows. */
  shownSubscriptionsMax: 200,
  /** In-flight messages of a session that the admin API shows, and as many queued ones. */
  shownMessagesMax: 50,
  shownPayloadBytesMax: 4096,
  /** Of a member's loss records for requested reasons, and separately of those for the others. */
  lossRecordsMax: 20_000,
  /** How long a loss record outlasts its last loss. */
  lossRetentionMs: 7 * 24 * 3_600_000,
  lossTopicsMax: 3,
  /** Length at which a loss record truncates names and topics. */
  lossTextLengthMax: 256,
  listedLossesMax: 1000,
  clientHistoryEventsPerClientMax: 20,
  clientHistoryEventsMax: 20_000,
  /** Length at which the client history truncates names, topics and details. */
  clientHistoryTextLengthMax: 512,
  listedRefusalsMax: 100,
  webhookBatchEventsMax: 500,
  /** Size of one webhook request, lowered for a while if the receiver finds one too large. A single larger event is sent alone. */
  webhookBatchBytesMax: 1024 * 1024,
  /** Unfinished listings of sessions, and as many of retained messages; beyond it the least recently read one is evicted. */
  listingsOpenMax: 64,
} as const

/** The Session Expiry Interval of a session that never expires (MQTT 5 section 3.1.2.11.2). */
export const NEVER_EXPIRES = 0xffff_ffff
