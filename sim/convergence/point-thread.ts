import { setFlagsFromString } from 'node:v8'
import { serveSimulations } from '../world/simulation-thread.ts'
import type { PointRequest } from './sweep.ts'
import { runPoint } from './run-point.ts'

// The Bloom filters of 300 members take gigabytes, and Node 24 would begin a full garbage collection whenever they have grown a little.
if (process.versions.node.startsWith('24.')) setFlagsFromString('--external-memory-accounted-in-global-limit')

serveSimulations(({ settings, costs }: PointRequest, onProgress) => runPoint(settings, costs, onProgress))
