import { shippedConstants, type ConstantName, type Constants } from '../../../sim/constants/constants.ts'

/** Returns the shipped constants with some values replaced. `cpuUs`, if given, replaces every other CPU cost. */
export function constantsWith(values: Partial<Record<ConstantName, number>>, cpuUs?: number): Constants {
  const entries = Object.entries(shippedConstants.values).map(([name, shipped]) => {
    const value = values[name as ConstantName] ?? (name.includes('.cpuUs') ? cpuUs : undefined)
    return [name, value === undefined ? shipped : { value, origin: 'assumed', how: 'a test' }]
  })
  return { ...shippedConstants, values: Object.fromEntries(entries) as Constants['values'] }
}
