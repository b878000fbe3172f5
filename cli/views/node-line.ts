import type { NodeEndpoints } from '../../src/workers/running-nodes.ts'

/** The address line printed on stdout for a node. Scripts parse it. */
export function nodeLine({ nodeId, mqttAddress, adminUrl, pid }: NodeEndpoints): string {
  return `${nodeId}  mqtt://${mqttAddress}  ${adminUrl}  pid ${pid}`
}
