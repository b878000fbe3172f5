import type { Report } from '../../bench/document/report.ts'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import { constantMeanings, type ConstantName, type Constants } from '../constants/constants.ts'
import { convergenceCsv } from './convergence-csv.ts'
import { convergenceReport } from './convergence-report.ts'
import { constantsDigest, groupRuns, type Experiment, type Software, type Summary } from './experiment.ts'
import { costsOf, usedConstants, type PointResult, type PointSettings } from './point.ts'
import { settingsPhrase, variedFields } from './point-labels.ts'
import { parseScenario, runsOf, type ScenarioField } from './scenario.ts'
import { sweep, type SweepOptions } from './sweep.ts'

export interface ConvergenceOutcome {
  /** False if interrupted or if a run threw; the outputs then cover only the finished runs. */
  readonly isComplete: boolean
  /** One message for each run that threw. */
  readonly failures: readonly string[]
  readonly document: ConvergenceDocument
  readonly report: Report
  readonly csv: string
}

/** The JSON output, in which an infinite latency becomes null. If complete, it depends only on the software, scenario and constants. */
interface ConvergenceDocument {
  readonly schema: 'grapevine-sim-convergence/1'
  readonly isComplete: boolean
  readonly software: Software
  readonly scenario: Readonly<Record<ScenarioField, unknown>>
  readonly constants: Readonly<Partial<Record<ConstantName, { value: number; origin: string; unit: string }>>>
  readonly constantsDigest: string
  readonly points: readonly (Summary & { readonly settings: PointSettings })[]
  readonly runs: readonly PointResult[]
}

/** Runs the scenario. Throws CONFIG_INVALID listing every error in it. */
export async function converge(
  input: Readonly<Record<string, unknown>>,
  constants: Constants,
  { software, ...options }: Omit<SweepOptions, 'costs' | 'onFailure'> & { readonly software: Software },
): Promise<ConvergenceOutcome> {
  const scenario = parseScenario(input)
  if (!('seed' in scenario)) {
    const faults = scenario.map(({ field, reason }) => `${field}: ${reason}`)
    throw new GrapevineError('CONFIG_INVALID', ['the scenario is invalid:', ...faults].join('\n  '))
  }
  const failures: string[] = []
  const onFailure = (settings: PointSettings, error: unknown): void => {
    const name = [settingsPhrase(variedFields(scenario), settings), `seed ${settings.seed}`].filter(Boolean)
    failures.push(`a run failed (${name.join(', ')}): ${errorMessage(error)}`)
  }
  const results = await sweep(runsOf(scenario), { ...options, onFailure, costs: costsOf(constants) })
  const finished = results.filter(result => result !== undefined)
  const isComplete = finished.length === results.length
  const experiment = { scenario, constants, software, points: groupRuns(scenario, finished) }
  return {
    isComplete,
    failures,
    document: documentOf(experiment, isComplete),
    report: convergenceReport(experiment),
    csv: convergenceCsv(experiment),
  }
}

function unwrapped(values: readonly unknown[]): unknown {
  return values.length === 1 ? values[0] : values
}

function documentOf(
  { software, scenario, constants, points }: Experiment,
  isComplete: boolean,
): ConvergenceDocument {
  return {
    schema: 'grapevine-sim-convergence/1',
    isComplete,
    software,
    // In this version of the schema, these two fields are lists only if they are swept.
    scenario: {
      ...scenario,
      gossipLazy: unwrapped(scenario.gossipLazy),
      floodPublish: unwrapped(scenario.floodPublish),
    },
    constants: Object.fromEntries(
      usedConstants.map(name => {
        const { value, origin } = constants.values[name]
        return [name, { value, origin, unit: constantMeanings[name] }]
      }),
    ),
    constantsDigest: constantsDigest(constants),
    points: points.map(({ settings, summary }) => ({ settings, ...summary })),
    runs: points.flatMap(({ runs }) => runs),
  }
}
