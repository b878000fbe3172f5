import { serveSimulations } from '../world/simulation-thread.ts'
import { type AgeOptions, runAge } from './age-run.ts'

serveSimulations((options: AgeOptions, onProgress) => runAge(options, onProgress))
