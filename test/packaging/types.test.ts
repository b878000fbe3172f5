import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const root = join(import.meta.dirname, '..', '..')

const PROGRAM = `
import { createNode, parseConfig, type Hooks } from 'grapevine-mqtt'

const hooks: Hooks = {}
const node = await createNode(parseConfig({ auth: { anonymous: true } }), { hooks })
await node.subscribe('#', ({ payload }) => console.log(payload.toString('hex')))
// @ts-expect-error There is no such QoS.
await node.publish({ topic: 'a', payload: 'b', qos: 3 })
`

describe('the types of the package', function () {
  this.timeout(300_000)
  let project: string

  function tsc(...args: string[]): string {
    const compiler = join(root, 'node_modules/@typescript/native/bin/tsc')
    const { status, stdout, stderr } = spawnSync(process.execPath, [compiler, ...args], {
      cwd: project,
      encoding: 'utf8',
    })
    assert.equal(status, 0, stdout + stderr)
    return stdout
  }

  before(() => {
    project = mkdtempSync(join(tmpdir(), 'grapevine-types-'))
    const installed = join(project, 'node_modules/grapevine-mqtt')
    mkdirSync(installed, { recursive: true })
    cpSync(join(root, 'package.json'), join(installed, 'package.json'))
    symlinkSync(join(root, 'node_modules'), join(installed, 'node_modules'))
    tsc('-p', join(root, 'tsconfig.build.json'), '--emitDeclarationOnly', '--outDir', join(installed, 'dist'))
    writeFileSync(join(project, 'main.mts'), PROGRAM)
  })
  after(() => rmSync(project, { recursive: true }))

  it('compile with nothing but strict, and include neither libp2p nor the broker’s connections', () => {
    const files = tsc('--strict', '--module', 'nodenext', '--noEmit', '--listFiles', 'main.mts')
    assert.match(files, /dist\/src\/grapevine\.d\.ts/)
    assert.doesNotMatch(files, /libp2p|client-connection/)
  })
})
