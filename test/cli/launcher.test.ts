import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cleanEnvironment, grapevine } from './run-cli.ts'

describe('bin/grapevine.js', () => {
  let project: string
  let installed: string

  beforeEach(() => {
    project = mkdtempSync(join(tmpdir(), 'grapevine-launcher-'))
    installed = join(project, 'node_modules', 'grapevine-mqtt')
    cpSync(join(grapevine, '..'), join(installed, 'bin'), { recursive: true })
    writeFileSync(join(installed, 'package.json'), '{ "type": "module" }')
    writeFileSync(join(project, 'package.json'), '{}')
  })
  afterEach(() => rmSync(project, { recursive: true }))

  /** Runs the launcher after `disguise`, a script that overrides properties of `process`. */
  const runAs = (disguise: string, program: string, ...args: string[]) => {
    const preload = `data:text/javascript,${encodeURIComponent(disguise)}`
    const { status, stderr } = spawnSync(process.execPath, ['--import', preload, program, ...args], {
      env: cleanEnvironment(),
      encoding: 'utf8',
    })
    return { status, stderr }
  }
  const onOldNode =
    "Object.defineProperty(process, 'versions', { value: { ...process.versions, node: '24.1.0' } })"
  const onWindows = "Object.defineProperty(process, 'platform', { value: 'win32' })"

  it('reports the required version on an old Node.js, and how to install it', () => {
    const { status, stderr } = runAs(onOldNode, join(installed, 'bin', 'grapevine.js'), 'dev')
    assert.equal(status, 1)
    assert.match(
      stderr,
      /^grapevine: Node 26 or newer is needed, this is 24\.1\.0 .*allowScripts\.node=true --json && npm install node@26 in \S+/,
    )
    assert(stderr.includes(`in ${project},`), stderr)
  })

  it('fails if the Node.js that it started is killed, even where the launcher cannot die of the same signal', () => {
    mkdirSync(join(project, 'node_modules', '.bin'))
    writeFileSync(join(project, 'node_modules', '.bin', 'node'), '#!/bin/sh\nkill -KILL $$\n', {
      mode: 0o755,
    })
    const asInitProcess = `${onOldNode}; process.kill = () => true`
    assert.equal(runAs(asInitProcess, join(installed, 'bin', 'grapevine.js'), 'status').status, 137)
  })

  it('switches from an old Node.js to the one installed in the project', () => {
    mkdirSync(join(project, 'node_modules', '.bin'))
    symlinkSync(process.execPath, join(project, 'node_modules', '.bin', 'node'))
    const { stderr } = runAs(onOldNode, join(installed, 'bin', 'grapevine.js'), 'status')
    assert.match(stderr, /this copy is incomplete/)
  })

  for (const removed of ['--no-memory-reducer', '--max-semi-space-size'])
    it(`starts with the other V8 flags on a Node.js that lacks ${removed}`, () => {
      const launcher = join(installed, 'bin', 'grapevine.js')
      writeFileSync(launcher, readFileSync(launcher, 'utf8').replace(`'${removed}`, "'--removed-from-v8"))
      mkdirSync(join(installed, 'dist', 'cli'), { recursive: true })
      const main = 'export const main = () => console.error(process.execArgv.join("\\n"))'
      writeFileSync(join(installed, 'dist', 'cli', 'main.js'), main)
      mkdirSync(join(project, 'node_modules', '.bin'))
      symlinkSync(process.execPath, join(project, 'node_modules', '.bin', 'node'))
      for (const disguise of ['', onOldNode]) {
        const { status, stderr } = runAs(disguise, launcher, 'start')
        assert.equal(status, 0, stderr)
        assert.equal(stderr.match(/^--no-flush-bytecode$/gm)?.length, 1)
        assert.doesNotMatch(stderr, /removed-from-v8/)
      }
    })

  it('writes a compile cache to the user’s cache directory', () => {
    const caches = join(project, 'caches')
    const env = { ...cleanEnvironment(), XDG_CACHE_HOME: caches, NODE_COMPILE_CACHE: undefined }
    assert.equal(spawnSync(process.execPath, [grapevine, '--version'], { env }).status, 0)
    assert(readdirSync(join(caches, 'grapevine', 'compiled')).length > 0)
  })

  it('refuses start and dev on Windows, but runs --version and --help', () => {
    for (const command of ['start', 'dev']) {
      const { status, stderr } = runAs(onWindows, grapevine, command)
      assert.equal(status, 1)
      assert.match(stderr, /^grapevine: brokers do not run on Windows itself; run them in WSL[^\n]*\n$/)
    }
    assert.equal(runAs(onWindows, grapevine, '--version').status, 0)
    assert.equal(runAs(onWindows, grapevine, 'start', '--help').status, 0)
  })
})
