import type { NodeEndpoints } from '../../src/workers/running-nodes.ts'

/** The address line printed on stdout for a node. Scripts parse it. */
export function nodeLine({ nodeId, listeners, adminUrl, pid }: NodeEndpoints): string {
  return `${nodeId}  ${listeners[0] ?? '-'}  ${adminUrl || '-'}  pid ${pid}`
}
