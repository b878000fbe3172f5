import type { Section } from '../../bench/document/report.ts'
import { formedPoints, total, type Experiment } from './experiment.ts'
import { median } from './median-interval.ts'
import { msText, pointTable } from './point-labels.ts'

/** Reports how long restarted members took to catch up. Empty without restarts. */
export function restartSections(experiment: Experiment): readonly Section[] {
  const points = formedPoints(experiment).filter(({ runs }) => runs.some(run => run.catchUp.count > 0))
  if (points.length === 0) return []
  return [
    {
      heading: 'Catch-up after a restart',
      prose: 'Milliseconds from a member’s return until it has applied the last change that it missed.',
      tables: [
        pointTable(experiment, points, {
          restarts: ({ runs }) => String(total(runs, run => run.restarts)),
          p50: ({ runs }) => msText(median(runs.map(run => run.catchUp.p50))),
          max: ({ runs }) => msText(Math.max(...runs.map(run => run.catchUp.max))),
        }),
      ],
    },
  ]
}
