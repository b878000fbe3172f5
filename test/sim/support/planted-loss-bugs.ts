/** Bugs in the accounting of losses (PROTOCOL 1.21), for runs with the loss workload. They are part of `plantedBugs`. */
import type { Discard } from '../../../core/losses/discards.ts'
import type { World } from '../../../sim/world/world.ts'

/** Passes each discard through `change`, which returns the ones to report. */
function changeReports(change: (discard: Discard) => readonly Discard[]): (world: World) => void {
  return world => {
    world.onProcess = ({ parts }) => {
      const { discards } = parts.localRouter
      const report = discards.report.bind(discards)
      discards.report = discard => change(discard).forEach(report)
    }
  }
}

function forgetRecords(world: World): void {
  world.onProcess = ({ features }) => {
    features.losses.ledger.adopt = () => undefined
    features.losses.ledger.restore = () => Promise.resolve()
  }
}

export const plantedLossBugs = {
  'a message that is too large is dropped silently': changeReports(discard =>
    discard.reason === 'too-large' ? [] : [discard],
  ),
  'losses are counted twice': changeReports(discard => [discard, discard]),
  'unacknowledged messages are reported as never sent': changeReports(discard => [
    { ...discard, wasSent: false },
  ]),
  'loss records do not survive a restart or failover': forgetRecords,
}
