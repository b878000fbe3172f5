import assert from 'node:assert/strict'
import type { Publication } from '../../core/publication.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { EventListeners } from '../../src/embedding/event-listeners.ts'
import { noReceipts } from '../../src/node/events/receipt-reporter.ts'
import { createLogger } from '../../src/observability/logger.ts'

describe('EventListeners', () => {
  it('delivers the membership events of the start once, before a message that is published at once', async () => {
    const clock = new VirtualClock()
    const logger = createLogger({ level: 'error', format: 'json' })
    const webhooks = {
      ...noReceipts,
      record: () => undefined,
      nodeChanged: () => undefined,
      published: undefined,
    }
    const events = new EventListeners('node-0', { clock, logger, webhooks })
    const seen: string[] = []
    events.nodeChanged('node.joined', 'node-0')
    events.start()
    events.on('node.joined', ({ event }) => void seen.push(event))
    events.on('message.published', ({ event }) => void seen.push(event))
    const message: Partial<Publication> = { topic: 'a', payload: new Uint8Array(), publisher: '' }
    events.published(message as Publication)
    await clock.advance(1)
    assert.deepEqual(seen, ['node.joined', 'message.published'])
  })
})
