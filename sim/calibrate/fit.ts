/** Applies the capacity model to the device cluster, and fits a constant that cannot be measured in isolation. */
import { capacityPlan } from '../capacity/capacity-plan.ts'
import { reconnectProfiles, type ReconnectProfile } from '../capacity/coordination-load.ts'
import { sumOf } from '../capacity/node-load.ts'
import { loadOf } from '../capacity/resources.ts'
import type { ConstantName, Constants } from '../constants/constants.ts'
import { DEVICE_NODES } from './device-cluster.ts'

/** Returns the cores that the model predicts for all nodes together. `flags` are those of `sim capacity`. */
export function clusterCores(
  constants: Constants,
  flags: Record<string, number>,
  profile: ReconnectProfile = 'sticky',
): number {
  const given = { nodes: DEVICE_NODES, 'churn-per-hour': 0, 'retained-per-client': 0, ...flags }
  const plan = capacityPlan(new Map(Object.entries(given).map(([flag, value]) => [flag, String(value)])))
  const load = loadOf(plan, constants).profiles[reconnectProfiles.indexOf(profile)]
  return DEVICE_NODES * sumOf(load?.processor ?? {})
}

export function withValue(constants: Constants, name: ConstantName, value: number): Constants {
  return { ...constants, values: { ...constants.values, [name]: { ...constants.values[name], value } } }
}

/** Returns the value of `name` for which `predict`, which must be linear in it, returns `measured`. */
export function fit(
  constants: Constants,
  name: ConstantName,
  predict: (constants: Constants) => number,
  measured: number,
): number {
  const without = predict(withValue(constants, name, 0))
  return (measured - without) / (predict(withValue(constants, name, 1)) - without)
}
