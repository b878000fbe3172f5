import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtemp, rm, symlink, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readEtcdAccess } from '../../coordination/etcd/etcd-access.ts'
import { parseConfig } from '../../src/config/parse-config.ts'
import { readSecret } from '../../src/connectors/types/secret-files.ts'
import { fileFaults } from '../../src/node/wiring/file-faults.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('files that the configuration names', () => {
  let directory: string
  const path = (name: string): string => join(directory, name)
  const check = (jwt: string): Promise<string[]> =>
    fileFaults(parseConfig({ auth: { jwt: { secretFile: jwt } } }), silentLogger)

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-files-'))
    execFileSync('mkfifo', [path('fifo')])
    await symlink('/dev/zero', path('endless'))
    await writeFile(path('huge'), '')
    await truncate(path('huge'), 2 ** 30)
    await writeFile(path('placeholder'), '${THE_SECRET}\n')
    await writeFile(path('secret'), 'the secret\n')
    await symlink(path('secret'), path('link'))
  })
  after(() => rm(directory, { recursive: true }))

  for (const [name, what, message] of [
    ['fifo', 'a FIFO', /not a regular file/],
    ['endless', 'a device', /not a regular file/],
    ['huge', 'an oversized file', /larger than the limit of 4 MiB/],
    ['placeholder', 'an unexpanded placeholder', /unexpanded variable reference/],
  ] as const) {
    it(`refuses ${what} as the etcd password, as a connector secret and in config check`, async () => {
      const files = { username: 'node', passwordFile: path(name) }
      await assert.rejects(readEtcdAccess(files, ['http://127.0.0.1:1']), {
        code: 'ETCD_FILES_UNUSABLE',
        message,
      })
      await assert.rejects(readSecret(directory, name), message)
      assert.match((await check(path(name))).join(), message)
    })
  }

  it('refuses a FIFO as the CA of etcd', () =>
    assert.rejects(
      readEtcdAccess({ caFile: path('fifo') }, ['https://127.0.0.1:1']),
      /caFile: .*not a regular file/,
    ))

  it('follows symbolic links, which Kubernetes uses to mount secrets', async () => {
    const { auth } = await readEtcdAccess({ username: 'node', passwordFile: path('link') }, [])
    assert.deepEqual([auth?.password, await readSecret(directory, 'link')], ['the secret', 'the secret'])
    assert.deepEqual(await check(path('link')), [])
  })
})
