import type { CoreParts } from './mqtt-parts.ts'

/** Makes this node name the publishers of its forwards while a connector, or the receipts of any member, need them. */
export function namePublishersOnDemand(
  { context, coordinator, forwarder, queues, receipts }: CoreParts,
  connectors: { readonly needsPublishers: boolean },
): void {
  const update = (): void => {
    const hasReceipts = receipts.isActive || coordinator.members.some(member => member.hasReceipts === true)
    forwarder.publishers.setEnabled(hasReceipts || connectors.needsPublishers)
  }
  queues.onKnown(update)
  coordinator.addListener({ onMembersChanged: update })
  receipts.onChanged = () => {
    update()
    // Before it joins, a node has no description to change.
    if (coordinator.members.some(({ nodeId }) => nodeId === context.nodeId))
      coordinator.presence.describe({ hasReceipts: receipts.isActive || undefined })
  }
}
