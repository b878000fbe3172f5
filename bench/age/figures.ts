import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { percentile, sum } from '../report/statistics.ts'
import type { AgeCluster } from './age-cluster.ts'

/** What a sample holds. A figure that is not judged only helps to interpret the others. */
export const FIGURES = [
  { key: 'heapMib', title: 'heap, steady node', unit: 'MiB', isJudged: true },
  { key: 'restartedHeapMib', title: 'heap, restarted node', unit: 'MiB', isJudged: true },
  { key: 'rssMib', title: 'RSS, steady node', unit: 'MiB', isJudged: true },
  { key: 'openFiles', title: 'open files, steady node', unit: '', isJudged: true },
  { key: 'diskMib', title: 'disk, all nodes', unit: 'MiB', isJudged: true },
  { key: 'rowsKib', title: 'stored rows, all nodes', unit: 'KiB', isJudged: true },
  { key: 'etcdFileMib', title: 'etcd file', unit: 'MiB', isJudged: true },
  { key: 'etcdUsedMib', title: 'etcd in use', unit: 'MiB', isJudged: true },
  { key: 'etcdKeys', title: 'etcd keys', unit: '', isJudged: true },
  // Other processes on the machine move the median, but hardly the fastest migrations. A cost that grows with age moves both.
  { key: 'migrationP10Ms', title: 'migration p10', unit: 'ms', isJudged: true },
  { key: 'migrationP50Ms', title: 'migration p50', unit: 'ms', isJudged: false },
  { key: 'ownCores', title: 'CPU of this run', unit: 'cores', isJudged: false },
  { key: 'otherCores', title: 'CPU of other processes', unit: 'cores', isJudged: false },
] as const

export type Figure = (typeof FIGURES)[number]

/** A figure is missing if it could not be measured, for example while a node was down. */
export type Figures = Partial<Record<Figure['key'], number | undefined>>
export type Sample = Figures & { readonly seconds: number }

const KIB = 1024
const MIB = 1024 * KIB
const ETCD_TIMEOUT_MS = 10_000

export async function nodeFigures(cluster: AgeCluster): Promise<Figures> {
  const [steady, restarted, replaced] = await cluster.probe()
  return {
    ...(steady && {
      heapMib: steady.heapBytes / MIB,
      rssMib: steady.rssBytes / MIB,
      openFiles: steady.openFiles,
    }),
    restartedHeapMib: restarted && restarted.heapBytes / MIB,
    diskMib: sum(cluster.dataDirs.map(bytesIn)) / MIB,
    rowsKib:
      steady && restarted && replaced && (steady.rowBytes + restarted.rowBytes + replaced.rowBytes) / KIB,
  }
}

export async function etcdFigures(port: number): Promise<Figures> {
  const ask = async (path: string, body: object): Promise<Record<string, string>> => {
    const request = {
      method: 'POST',
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(ETCD_TIMEOUT_MS),
    }
    const response = await fetch(`http://127.0.0.1:${port}/v3/${path}`, request)
    if (!response.ok) throw new Error(await response.text())
    return (await response.json()) as Record<string, string>
  }
  try {
    const { dbSize, dbSizeInUse } = await ask('maintenance/status', {})
    // A zero byte as both bounds selects all keys.
    const { count } = await ask('kv/range', { key: 'AA==', range_end: 'AA==', count_only: true })
    return {
      etcdFileMib: Number(dbSize) / MIB,
      etcdUsedMib: Number(dbSizeInUse) / MIB,
      etcdKeys: Number(count),
    }
  } catch {
    return {}
  }
}

export function migrationFigures(latenciesMs: readonly number[]): Figures {
  if (latenciesMs.length === 0) return {}
  return { migrationP10Ms: percentile(latenciesMs, 10), migrationP50Ms: percentile(latenciesMs, 50) }
}

/** Returns the samples' values of one figure over time. */
export function pointsOf(
  samples: readonly Sample[],
  { key }: Pick<Figure, 'key'>,
): [seconds: number, value: number][] {
  return samples.flatMap(sample => {
    const value = sample[key]
    return value !== undefined && Number.isFinite(value) ? [[sample.seconds, value] as [number, number]] : []
  })
}

function bytesIn(directory: string): number {
  try {
    const sizes = readdirSync(directory, { withFileTypes: true }).map(entry => {
      const path = join(directory, entry.name)
      return entry.isDirectory() ? bytesIn(path) : (statSync(path, { throwIfNoEntry: false })?.size ?? 0)
    })
    return sum(sizes)
  } catch {
    return 0 // the node has just deleted the directory
  }
}
