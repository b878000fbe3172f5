/**
 * The admin API's own error codes, each with its HTTP status, meaning and remedy. BAD_REQUEST may also have another 4xx status.
 * `npm run references` writes them to docs/reference/ERRORS.md.
 */
export const adminErrorCodes = {
  BAD_REQUEST: [
    400,
    'The request is malformed, or a parameter is invalid.',
    'Correct what the message names.',
  ],
  BANS_MAX: [
    409,
    'The cluster has the maximum number of bans.',
    'Lift some, or ban a network instead of its addresses.',
  ],
  BAN_UNKNOWN: [404, 'There is no such ban.', 'List the bans; it may have expired.'],
  CONNECTOR_CONFLICT: [
    409,
    'The name, type or revision conflicts with the stored connector or queue, or a node is too old for the connector.',
    'Check `grapevine connectors show`, and follow the message.',
  ],
  CONNECTOR_UNAVAILABLE: [
    503,
    'The delay connector is loading its messages, or its owner did not respond.',
    'Check `grapevine connectors show`, then retry.',
  ],
  CONNECTOR_UNKNOWN: [404, 'There is no such connector.', 'Check `grapevine connectors`.'],
  COORDINATION_UNAVAILABLE: [
    503,
    'The coordination store did not respond in time.',
    'Check etcd, then retry.',
  ],
  DIRECTORY_CONFLICT: [
    409,
    'The user or role already exists, has another revision, or is still in use.',
    'Read the record again, and follow the message.',
  ],
  DIRECTORY_FULL: [
    409,
    'The directory has reached its maximum size or number of records.',
    'Delete some, or keep the users in PostgreSQL.',
  ],
  DIRECTORY_UNSUPPORTED: [409, 'Tenants are off, or a member may not isolate them.', 'Follow the message.'],
  DRAIN_REFUSED: [
    409,
    'The node is starting or stopping, or no other member is ready to take its sessions.',
    'Retry when both are ready, or force the drain.',
  ],
  ETCD_FILES_UNUSABLE: [
    500,
    'The node cannot query its managed etcd, because a certificate or key file is unusable.',
    'Fix the file that the message names.',
  ],
  FORBIDDEN: [
    403,
    'The route needs the operator role, or the request is cross-site or has a foreign Host header.',
    'Use an operator token, and the address of the node itself.',
  ],
  INTERNAL: [500, 'The node failed to handle the request.', 'Look for `admin.request-failed` in its log.'],
  JWKS_UNAVAILABLE: [
    503,
    'The node has no keys to verify a JWT.',
    'Look for `auth.jwks-failed` in its log. Admin tokens still work.',
  ],
  LOG_LEVEL_FIXED: [
    409,
    'An embedded node uses the logger of its program.',
    'Change the level in that program.',
  ],
  MEMBER_SILENT: [
    502,
    'The addressed member did not respond over the mesh.',
    'Check `grapevine nodes`, or use the admin address of that node.',
  ],
  MESSAGE_REFUSED: [422, 'A rule or hook refused the message.', 'Check it with `grapevine rules test`.'],
  MODE_REFUSED: [409, 'The subscription mode cannot be switched now.', 'Follow the message.'],
  NODE_LIVE: [
    409,
    'The node to forget is a member, or will fail over.',
    'Drain and stop it, or wait for the failover.',
  ],
  NODE_UNKNOWN: [404, 'The cluster does not know the node to forget.', 'Check the node id.'],
  NOT_FOUND: [404, 'There is no such route.', 'Check the method and path, and the version of the node.'],
  NOT_QUEUED: [409, 'The durable queue is full or not declared.', 'Check `grapevine queues`.'],
  NOT_RETAINED: [
    409,
    'Retained messages are disabled.',
    'Publish without `retain`, or set `mqtt.retainAvailable`.',
  ],
  NOT_SERVING: [
    503,
    'The node is not accepting messages.',
    'See `/ready` for the reason, or use another node.',
  ],
  NO_ROOM: [
    507,
    'There is no space for another retained message, a backlog is at its share of the disk, or a node is low on disk space or memory.',
    'Check `retained.messagesMax`, `retained.bytesMax` and free disk space.',
  ],
  PAGE_UNKNOWN: [404, 'The page of the listing no longer exists.', 'Start a new listing.'],
  QUEUES_MAX: [409, 'The cluster has the maximum number of queues.', 'Delete some.'],
  QUEUE_BUSY: [
    409,
    'An earlier resize of the queue is not complete.',
    'Wait until `grapevine queues show` lists only the new partitions.',
  ],
  QUEUE_EXISTS: [409, 'A queue of that name exists.', 'Delete it first, or choose another name.'],
  QUEUE_HAS_CONSUMERS: [
    409,
    'A queue with consumers would become a stream log, which drops its oldest messages.',
    'Create a separate queue or group for the log, stop the consumers, or force the update.',
  ],
  QUEUE_OPTION_FIXED: [
    409,
    'That option of a queue cannot be updated.',
    'Create another queue, or use `grapevine queues resize` for partitions.',
  ],
  QUEUE_TOO_LARGE: [
    409,
    'The backlog may not fit in the new `maxBytes`.',
    'Wait until it shrinks, or force the update, which drops the oldest messages.',
  ],
  QUEUE_UNAVAILABLE: [
    503,
    'The node is starting and has not loaded the queues and connectors, or the queue’s owner is starting or unreachable.',
    'Check `grapevine nodes`, then retry.',
  ],
  QUEUE_UNKNOWN: [404, 'There is no such queue.', 'Check `grapevine queues`.'],
  REBALANCE_REFUSED: [409, 'The member or the target node is not ready.', 'Check `grapevine nodes`.'],
  RULES_CONFLICT: [409, 'The rules have another revision.', 'Review `grapevine rules`, and try again.'],
  RULE_UNKNOWN: [404, 'There is no such rule.', 'Check `grapevine rules`.'],
  RETAINED_UNKNOWN: [
    404,
    'The topic has no retained message.',
    'Check the topic; the message may have expired.',
  ],
  ROLE_UNKNOWN: [404, 'There is no such role.', 'Check `grapevine roles`.'],
  SESSION_UNAVAILABLE: [503, 'The session is migrating, or its owner is not ready.', 'Retry.'],
  SESSION_UNKNOWN: [404, 'No session has that client id.', 'Check `grapevine sessions --all`.'],
  SUBSCRIPTION_REFUSED: [
    409,
    'The client’s permissions or limits do not allow the subscription.',
    'Follow the message.',
  ],
  SUBSCRIPTION_UNKNOWN: [
    404,
    'The session has no subscription with that filter.',
    'Copy the filter from `grapevine sessions ID`.',
  ],
  TENANT_UNKNOWN: [404, 'There is no such tenant, or it has no such token.', 'Check `grapevine tenants`.'],
  TOO_LARGE: [413, 'The message exceeds `mqtt.packetBytesMax`.', 'Send a smaller one, or raise the limit.'],
  TOPIC_INVALID: [
    400,
    'The topic or filter is invalid, reserved, or exceeds a limit.',
    'Correct what the message names.',
  ],
  TRACES_TOO_MANY: [
    409,
    'The node runs the maximum number of traces.',
    'Stop one, or wait until one has ended.',
  ],
  TRACE_UNKNOWN: [404, 'The node has no such trace.', 'Start a new one; it may have expired.'],
  UNAUTHORIZED: [
    401,
    'The admin token is missing or wrong, or the JWT is invalid.',
    'Send `Authorization: Bearer TOKEN`.',
  ],
  USER_UNKNOWN: [404, 'There is no such user.', 'Check `grapevine users`.'],
} as const satisfies Record<string, readonly [status: number, meaning: string, remedy: string]>

export type AdminErrorCode = keyof typeof adminErrorCodes
