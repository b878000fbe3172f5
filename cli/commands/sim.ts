import type { CommandModule } from 'yargs'
import { COMMAND_MISSING } from '../errors.ts'
import { ageCommand } from './sim/age.ts'
import { calibrateCommand } from './sim/calibrate.ts'
import { capacityCommand } from './sim/capacity.ts'
import { chaosCommand } from './sim/chaos.ts'
import { convergenceCommand } from './sim/convergence.ts'
import { compareCommand } from './sim/compare.ts'
import { replayCommand } from './sim/replay.ts'

export const simCommand: CommandModule = {
  command: 'sim',
  describe: 'Simulate clusters by running the production code with virtual time, network, etcd and disks',
  builder: yargs =>
    yargs
      .command(ageCommand)
      .command(capacityCommand)
      .command(chaosCommand)
      .command(compareCommand)
      .command(replayCommand)
      .command(calibrateCommand)
      .command(convergenceCommand)
      .demandCommand(1, COMMAND_MISSING),
  handler: () => undefined,
}
