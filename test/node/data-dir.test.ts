import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { claimDataDir, lastJoinedName, saveJoinedName, readMarker } from '../../src/node/data-dir.ts'

const identity = { cluster: 'c', node: 'n', coordination: 'embedded' } as const

describe('the data directory', () => {
  let directory: string

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-data-'))
  })

  afterEach(() => rm(directory, { recursive: true, force: true }))

  it('can be claimed after a failed first start left an empty grapevine.json and a partial temporary file', async () => {
    await writeFile(join(directory, 'grapevine.json'), '')
    await writeFile(join(directory, 'grapevine.json.new'), '{')
    await claimDataDir(directory, identity)
    assert.equal((await readMarker(directory))?.['node'], 'n')
  })

  it('is refused if it has a foreign file and an empty grapevine.json', async () => {
    await writeFile(join(directory, 'grapevine.json'), '')
    await writeFile(join(directory, 'photo.jpg'), 'x')
    await assert.rejects(claimDataDir(directory, identity), { code: 'DATA_DIR_FOREIGN' })
  })

  it('records the name under which its node last joined', async () => {
    assert.equal(await lastJoinedName(directory, 'n'), 'n')
    for (const name of ['n.2', 'n']) {
      await saveJoinedName(directory, 'n', name)
      assert.equal(await lastJoinedName(directory, 'n'), name)
    }
  })
})
