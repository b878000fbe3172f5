import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseConfig } from '../../src/config/parse-config.ts'
import { MemberDirectory } from '../../src/managed-etcd/member-directory.ts'

describe('MemberDirectory', () => {
  let dataDir: string
  let directory: MemberDirectory

  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'grapevine-member-'))
    directory = new MemberDirectory(parseConfig({ node: { dataDir }, auth: { anonymous: true } }))
    await directory.open()
  })
  afterEach(() => rm(dataDir, { recursive: true }))

  async function writeData(content: string): Promise<void> {
    await mkdir(directory.dataPath, { recursive: true })
    await writeFile(join(directory.dataPath, 'content'), content)
  }

  async function copies(): Promise<string[]> {
    const names = (await readdir(join(dataDir, 'etcd'))).sort()
    const read = async (name: string): Promise<string> =>
      `${name}: ${await readFile(join(dataDir, 'etcd', name, 'content'), 'utf8')}`
    return Promise.all(names.map(read))
  }

  it('keeps all the data that it has set aside', async () => {
    for (const content of ['first', 'second', 'third']) {
      await writeData(content)
      await directory.setDataAside()
    }
    assert.deepEqual(await copies(), [
      'etcd-data.old: third',
      'etcd-data.old.1: first',
      'etcd-data.old.2: second',
    ])
  })

  it('keeps no copy of a member that has never served', async () => {
    for (const content of ['served', 'failed to join', 'failed again']) {
      await directory.createData()
      await writeData(content)
      if (content === 'served') await directory.markDataUsed()
      await directory.setDataAside()
    }
    assert.deepEqual(await copies(), ['etcd-data.old: served'])
  })
})
