import assert from 'node:assert/strict'
import { chmod, chown, mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseConfig } from '../../src/config/parse-config.ts'
import { MemberDirectory } from '../../src/managed-etcd/member-directory.ts'
import { claimDataDir } from '../../src/node/data-dir.ts'
import { cloneLevel } from '../../src/storage/level-clone.ts'
import { openLevel } from '../../src/storage/level-database.ts'

const identity = { cluster: 'c', node: 'n', coordination: 'embedded' } as const

describe('the permissions of the data directory', () => {
  let root: string
  let umask: number

  const path = (name: string): string => join(root, name)
  const modes = (...names: string[]): Promise<string[]> =>
    Promise.all(names.map(async name => ((await stat(path(name))).mode & 0o7777).toString(8)))
  const openEtcd = (dataDir: string): Promise<void> => {
    const config = parseConfig({})
    const { coordination } = config
    const etcd = { ...coordination.etcd, managed: { ...coordination.etcd.managed, dataDir } }
    return new MemberDirectory({ ...config, coordination: { ...coordination, etcd } }).open()
  }

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'grapevine-private-'))
    umask = process.umask(0o022)
  })

  afterEach(async () => {
    assert.equal(process.umask(umask), 0o022)
    await rm(root, { recursive: true })
  })

  it('admit only the owner, in a new directory and in an existing one', async () => {
    await claimDataDir(path('data'), identity)
    assert.deepEqual(await modes('data'), ['700'])
    await chmod(path('data'), 0o755)
    await claimDataDir(path('data'), identity)
    await mkdir(path('empty'))
    await claimDataDir(path('empty'), identity)
    assert.deepEqual(await modes('data', 'empty'), ['700', '700'])
  })

  it('stay as they are in a directory that the node refuses', async () => {
    await mkdir(path('home/photos'), { recursive: true })
    await assert.rejects(claimDataDir(path('home'), identity), { code: 'DATA_DIR_FOREIGN' })
    assert.deepEqual(await modes('home', 'home/photos'), ['755', '755'])
  })

  it('protect old and new stores on a volume that is shared or belongs to another account', async () => {
    const isRoot = process.geteuid?.() === 0
    const mode = isRoot ? 0o775 : 0o1777
    await mkdir(path('volume'))
    await chmod(path('volume'), mode)
    if (isRoot) await chown(path('volume'), 65_534, 0)
    await claimDataDir(path('volume'), identity)
    await mkdir(path('volume/replicas'))
    await claimDataDir(path('volume'), identity)
    await (await openLevel(path('volume/store'))).close()
    await cloneLevel(path('volume/store'), path('volume/clones/1'))
    assert.deepEqual(await modes('volume', 'volume/replicas', 'volume/store', 'volume/clones'), [
      mode.toString(8),
      '700',
      '700',
      '700',
    ])
  })

  it('protect the data of a managed etcd, without closing a directory that has other files', async () => {
    for (const name of ['old', 'disk']) await mkdir(path(`${name}/etcd-data`), { recursive: true })
    await mkdir(path('disk/www'))
    await writeFile(path('old/request'), 'init')
    for (const name of ['new', 'old', 'disk']) await openEtcd(path(name))
    assert.deepEqual(await modes('new', 'old', 'disk/etcd-data', 'disk', 'disk/www'), [
      '700',
      '700',
      '700',
      '755',
      '755',
    ])
  })
})
