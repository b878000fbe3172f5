/** The default directory of a voter's etcd member, inside `node.dataDir`. */
export const MANAGED_ETCD_DIR = 'etcd'
