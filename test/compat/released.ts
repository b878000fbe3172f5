import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { currentSurface, type OpenApi, type Surface } from './surface.ts'
import { served } from '../support/served-metrics.ts'

/** The released commits, oldest first. scripts/take-baseline.ts writes the fixtures of each. */
export const releases = [
  'b931cbb',
  'cd82b21',
  '114a115',
  '54f231d',
  '7f2782d',
  'd5cbae2',
  'f71a6dc',
  '4df7eac',
] as const

/** Returns `first` and all later releases. */
export function releasesSince(first: (typeof releases)[number]): string[] {
  return releases.slice(releases.indexOf(first))
}

export interface Release {
  /** The commit's full hash. */
  readonly commit: string
  readonly surface: Surface
}

/** One `grapevine dev` data directory per release; see stored-mesh.ts. */
export const dataDirectories = join(import.meta.dirname, 'data')
/** One etcd cluster fixture for each release that supports queues, workers and replicas; see stored-cluster.ts. */
export const clusterDirectories = join(import.meta.dirname, 'clusters')
/** The result of `grapevine backup --all`, for each release that has it; see stored-managed.ts. */
export const clusterBackups = join(import.meta.dirname, 'backups')

export function surfaceFile(release: string): string {
  return join(import.meta.dirname, 'surfaces', `${release}.json`)
}

/** Only the last release has a recorded surface: the names that its manual shows. */
export async function lastRelease(): Promise<Release> {
  return JSON.parse(await readFile(surfaceFile(releases.at(-1)!), 'utf8')) as Release
}

/** Returns this tree's public interface, read from its sources and from a running node. */
export async function surfaceHere(): Promise<Surface> {
  const [openApi = '', metrics = ''] = await served('/api/v1/openapi.json', '/metrics')
  return currentSurface(JSON.parse(openApi) as OpenApi, metrics)
}
