/** Bugs in the share of the disk (PROTOCOL 1.17), for runs with small disks. They are part of `plantedBugs`. */
import { type Backlog, DiskShare } from '../../../core/disk-share.ts'
import type { World } from '../../../sim/world/world.ts'
import { SessionQueue } from '../../../src/mqtt/session/session-queue.ts'
import { QueueSession } from '../../../src/queues/partition/queue-session.ts'

function halveSessionShare(): void {
  const bytesMax = Object.getOwnPropertyDescriptor(SessionQueue.prototype, 'bytesMax')
  Object.defineProperty(SessionQueue.prototype, 'bytesMax', {
    get(this: SessionQueue): number {
      return (bytesMax?.get?.call(this) as number) / 2
    },
  })
}

function dropOldest(world: World): void {
  world.onProcess = ({ mqtt }) => {
    const { held } = mqtt.sessions
    const put = held.put.bind(held)
    held.put = session => {
      Object.assign(session['services'].options, { queueDrop: 'oldest' })
      put(session)
    }
  }
}

function dropAtQueueShare(): void {
  Object.defineProperty(QueueSession.prototype, 'makeRoom', {
    value(this: QueueSession): boolean {
      return this.backlogBytes < this.shareBytes
    },
  })
}

function dropAtOutboxShare(world: World): void {
  world.onProcess = ({ forwarder }) => {
    const isFull = forwarder.isOutboxRefusing.bind(forwarder)
    const forward = forwarder.forward.bind(forwarder)
    forwarder.isOutboxRefusing = () => false
    forwarder.forward = (nodeId, ...rest) => {
      if (!isFull(nodeId)) forward(nodeId, ...rest)
    }
  }
}

function refuseForSessions(world: World): void {
  const fullNodeId = (): string | undefined =>
    world.nodes.find(({ broker }) => broker?.mqtt.sessions.held.get('abandoned')?.hasRoom === false)?.nodeId
  world.onProcess = ({ parts: { router } }) => {
    router.peerWithoutSpace = ({ topic }) => (topic === 'log/1' ? fullNodeId() : undefined)
  }
}

function keepRefusing(): void {
  const refused = new WeakSet<Backlog>()
  const refuses = Object.getOwnPropertyDescriptor(DiskShare.prototype, 'refuses')
    ?.value as DiskShare['refuses']
  DiskShare.prototype.refuses = function (this: DiskShare, backlog) {
    if (refuses.call(this, backlog)) refused.add(backlog)
    return refused.has(backlog)
  }
}

export const plantedBacklogBugs = {
  'a session drops messages at half of its share': halveSessionShare,
  'a session at its share drops its oldest messages': dropOldest,
  'a queue drops messages at its share': dropAtQueueShare,
  'an outbox drops messages at its share': dropAtOutboxShare,
  'a session at its share refuses its publishers': refuseForSessions,
  'a queue still refuses its publishers when it has room': keepRefusing,
}
