/**
 * Writes the fixtures that later versions are tested against. Run it on the released commit, add that commit to `releases` in
 * test/compat/released.ts, and commit the result. Needs etcd.
 *   test/compat/surfaces/<commit>.json   commands, configuration, admin routes, exports, metrics and log events
 *   test/compat/data/<commit>/           the data directory of `grapevine dev`
 *   test/compat/clusters/<commit>/       data directories, etcd keys and backups of a cluster with queues, connectors, workers and replicas
 *   test/compat/backups/<commit>/        the backup of a cluster with managed etcd, three replicas, users, tenants and rules
 */
import { execFileSync } from 'node:child_process'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { format, resolveConfig } from 'prettier'
import {
  clusterBackups,
  clusterDirectories,
  dataDirectories,
  surfaceFile,
  surfaceHere,
  type Release,
} from '../test/compat/released.ts'
import { writeStoredCluster } from '../test/compat/stored-cluster.ts'
import { writeClusterBackup } from '../test/compat/stored-managed.ts'
import { writeStoredMesh } from '../test/compat/stored-mesh.ts'

const commit = execFileSync('git', ['rev-parse', 'HEAD'], { encoding: 'utf8' }).trim()
const name = commit.slice(0, 7)
const release: Release = { commit, surface: await surfaceHere() }
const file = surfaceFile(name)
await writeFile(
  file,
  await format(JSON.stringify(release), { ...(await resolveConfig(file)), parser: 'json' }),
)
console.log(`wrote ${file}`)

for (const [parent, write] of [
  [dataDirectories, writeStoredMesh],
  [clusterDirectories, writeStoredCluster],
  [clusterBackups, writeClusterBackup],
] as const) {
  const directory = join(parent, name)
  await rm(directory, { recursive: true, force: true })
  await write(directory)
  console.log(`wrote ${directory}`)
}
