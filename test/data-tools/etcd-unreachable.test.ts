import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readdir, writeFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { encodeHeader } from '../../src/backup/backup-file.ts'
import { readMarker } from '../../src/node/data-dir.ts'
import { gzipSync } from 'node:zlib'
import { spawnCli } from '../cli/run-cli.ts'
import { inProcessNodes } from './in-process-nodes.ts'

describe('while etcd is unreachable', function () {
  this.timeout(60_000)
  const { path, configOf, start } = inProcessNodes()

  it('restore, migrate and createNode fail and say why, instead of exiting with 0', async () => {
    await (await start(configOf('standalone'))).stop()
    const etcd = `http://127.0.0.1:${(await freePorts(1)).join()}`
    const configFile = async (id: string): Promise<string> => {
      await writeFile(path(`${id}.yaml`), JSON.stringify(configOf(id, { etcd })))
      return path(`${id}.yaml`)
    }
    // A restore contacts etcd before it reads past the header.
    const { cluster } = configOf('lost').node
    const header = { cluster, node: 'lost', members: ['lost'], version: '0.2.0', takenAtMs: 1 }
    await writeFile(path('backup'), gzipSync(encodeHeader({ ...header, coordination: 'etcd' })))
    const program = `
      import { createNode } from ${JSON.stringify(import.meta.resolve('../../src/grapevine.ts'))}
      createNode(${JSON.stringify(configOf('embedded', { etcd }))}).catch(error => console.log(error.code))`

    const [embedded, ...commands] = await Promise.all([
      promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]),
      spawnCli(['restore', path('backup'), '--config', await configFile('lost')]),
      spawnCli(['migrate', '--config', await configFile('standalone')]),
    ])
    for (const { code, stdout, stderr } of commands) {
      assert.deepEqual([code, stdout], [1, ''], stderr)
      assert.match(stderr, /ETCD_UNREACHABLE/)
    }
    assert.match(embedded.stdout, /^ETCD_UNREACHABLE$/m)
    assert.deepEqual(await readdir(path('lost')), [])
    assert.equal((await readMarker(path('standalone')))?.['coordination'], 'embedded')
  })
})
