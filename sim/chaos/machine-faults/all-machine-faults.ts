import { lowSpace } from './low-space.ts'
import type { MachineFault } from './machine-fault.ts'

/** The faults that `--machine-faults` adds, one file each. */
export const machineFaults: readonly MachineFault[] = [lowSpace]

export function machineFaultNamed(name: string): MachineFault {
  const fault = machineFaults.find(candidate => candidate.name === name)
  if (fault === undefined) throw new Error(`unknown machine fault: ${name}`)
  return fault
}
