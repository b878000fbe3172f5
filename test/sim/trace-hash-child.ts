import { replay } from '../../sim/chaos/chaos-command.ts'

/** This script prints the trace hash of the seed in argv[2]. As a child process, it shares no state with the test. */
const { traceHash } = await replay({ seed: Number(process.argv[2]), nodes: 3, minutes: 1, isRoaming: true })
process.stdout.write(traceHash)
