import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { cgroupMemory } from '../../src/system/cgroup-memory.ts'

const MACHINE_BYTES = 1_000_000

function measure(files: Record<string, string>): unknown {
  const root = mkdtempSync(join(tmpdir(), 'grapevine-cgroup-'))
  try {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, path)), { recursive: true })
      writeFileSync(join(root, path), `${text}\n`)
    }
    return cgroupMemory(root, MACHINE_BYTES)
  } finally {
    rmSync(root, { recursive: true })
  }
}

describe('cgroupMemory', () => {
  const service = {
    'proc/self/cgroup': '0::/system.slice/grapevine.service',
    'sys/fs/cgroup/memory.stat': 'anon 9000',
    'sys/fs/cgroup/system.slice/memory.max': 'max',
    'sys/fs/cgroup/system.slice/memory.stat': 'anon 700',
    'sys/fs/cgroup/system.slice/grapevine.service/memory.max': 'max',
    'sys/fs/cgroup/system.slice/grapevine.service/memory.stat': 'anon 100',
  }

  it('counts the processes, tmpfs and socket buffers of a version 2 container, but not its page cache', () => {
    const usage = measure({
      'proc/self/cgroup': '0::/',
      'sys/fs/cgroup/memory.max': '5000',
      'sys/fs/cgroup/memory.high': 'max',
      'sys/fs/cgroup/memory.stat':
        'anon 1000\nfile 3500\nsock 200\nshmem 30\nanon_thp 500\nslab_reclaimable 90\nslab_unreclaimable 4',
    })
    assert.deepEqual(usage, { usedBytes: 1234, limitBytes: 5000 })
  })

  it('finds a version 1 container at the mount point, although its path is that of the host', () => {
    const usage = measure({
      'proc/self/cgroup': '5:cpu,cpuacct:/docker/a\n4:memory:/docker/a\n0::/',
      'sys/fs/cgroup/memory/memory.limit_in_bytes': '5000',
      'sys/fs/cgroup/memory/memory.stat': 'rss 900\ntotal_cache 3500\ntotal_rss 1000\ntotal_shmem 30',
    })
    assert.deepEqual(usage, { usedBytes: 1030, limitBytes: 5000 })
  })

  it('compares the own group with the machine if no group has a limit', () => {
    assert.deepEqual(measure(service), { usedBytes: 100, limitBytes: MACHINE_BYTES })
  })

  it('uses the ancestor that has the lowest limit, with all its processes', () => {
    const usage = measure({
      ...service,
      'sys/fs/cgroup/system.slice/grapevine.service/memory.max': '6000',
      'sys/fs/cgroup/system.slice/memory.high': '4000',
    })
    assert.deepEqual(usage, { usedBytes: 700, limitBytes: 4000 })
  })

  it('returns undefined without a memory controller', () => {
    assert.equal(measure({}), undefined)
    assert.equal(measure({ 'proc/self/cgroup': '0::/' }), undefined)
  })
})
