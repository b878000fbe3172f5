/** The longest time for which a backup request can pause a node's writes, to align its snapshot with those of other nodes. */
export const BACKUP_PAUSE_MS_MAX = 1000

/** Header of a backup download: the milliseconds between the node's snapshot and its response. */
export const SNAPSHOT_AGE_HEADER = 'grapevine-snapshot-age-ms'
