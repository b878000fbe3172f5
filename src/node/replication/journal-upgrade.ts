/** Converts the sessions that earlier releases stored to the current layout, in the background (PROTOCOL 16.12). */
import type { Timer } from '../../../core/ports/clock.ts'
import type { BrokerPorts } from '../broker-ports.ts'

type JournalUpgradePorts = Pick<BrokerPorts, 'clock' | 'logger' | 'journal'>

interface MigratedSessions {
  convertWatermarks(): Iterator<void, void>
}

/** The conversion is not urgent, so it does not compete with the clients that return after a start. */
const UPGRADE_DELAY_MS = 10_000
const SESSIONS_PER_SLICE = 100
const SLICE_PAUSE_MS = 20

/** Starts the conversion. Call after the journal has loaded. */
export function upgradeJournal(ports: JournalUpgradePorts, migrated: MigratedSessions): Timer {
  const { clock, journal } = ports
  const slices = convert(ports, migrated)
  const continueAfter = (sequence: number): void => {
    if (journal.committed >= sequence) {
      if (slices.next().done === true) return
      sequence = journal.appended
    }
    timer = clock.schedule(SLICE_PAUSE_MS, () => continueAfter(sequence))
  }
  let timer = clock.schedule(UPGRADE_DELAY_MS, () => continueAfter(0))
  return { cancel: () => timer.cancel() }
}

function* convert(
  { journal, logger }: JournalUpgradePorts,
  migrated: MigratedSessions,
): Generator<void, void> {
  const listed = yield* inSlices(journal.convertSubscriptions())
  if (listed > 0)
    logger.info('converted the stored subscriptions', {
      event: 'storage.converted',
      layout: 'list',
      sessions: listed,
    })
  const archived = yield* inSlices(migrated.convertWatermarks())
  if (archived > 0)
    logger.info('converted the stored watermarks of migrated sessions', {
      event: 'storage.watermarks-converted',
      archived: true,
      sessions: archived,
    })
}

/** Runs the steps, yields after each slice of them, and returns their number. */
function* inSlices(steps: Iterator<void, void>): Generator<void, number> {
  let count = 0
  while (steps.next().done !== true) if (++count % SESSIONS_PER_SLICE === 0) yield
  yield
  return count
}
