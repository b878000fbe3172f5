import { coordinationKeys } from '../../coordination/records/keys.ts'
import type { World } from '../world/world.ts'
import { addTo, type Census, type Classes, type Size } from './census.ts'
import { heapClasses } from './heap-census.ts'

/** Measures the heaps, the disks and etcd. No virtual time passes. */
export async function measureState(
  world: World,
): Promise<Omit<Census, 'week' | 'migration' | 'migrationMs'>> {
  const { root } = coordinationKeys(world.cluster)
  const disks = world.nodes.flatMap(({ disk, replicaDisks }) => [
    ...[disk, ...replicaDisks.all].map(({ entries }) => entries),
    ...replicaDisks.setAside.values(),
  ])
  const registered = world.incarnations.filter(({ name }) => name !== '')
  return {
    memberIds: new Set(registered.map(({ name }) => name.split('/')[0])).size,
    incarnations: registered.length,
    members: world.nodes.length,
    heap: await heapClasses(heapRoots(world)),
    disk: byPrefix(disks.flatMap(rows => [...rows])),
    etcd: byPrefix(world.service.state.range('').map(({ key, value }) => [key.replace(root, ''), value])),
  }
}

/** The brokers, and their callbacks that only a simulated port refers to. */
function heapRoots({ nodes }: World): Record<string, unknown> {
  const processes = nodes.flatMap(({ process }) => process ?? [])
  const parts = processes.flatMap(({ main, promotedReplicas }) => [main, ...promotedReplicas])
  return {
    brokers: parts.map(({ broker }) => broker),
    timers: processes.flatMap(({ clock }) => clock.pendingTasks),
    watchers: parts.flatMap(({ storeClient }) => storeClient.watchers),
    peerListeners: parts.flatMap(({ transport }) => [
      ...transport.peerListeners,
      ...transport.drainListeners,
    ]),
  }
}

/** Classifies rows by the first segment of their keys. */
function byPrefix(rows: readonly (readonly [key: string, value: Uint8Array])[]): Classes {
  const classes = new Map<string, Size>()
  for (const [key, value] of rows) addTo(classes, key.replace(/\/.*/s, '/'), key.length + value.length)
  return classes
}
