import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { access, cp, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { BrokerProcess } from '../support/broker-process.ts'
import { ADDON_PATH } from '../../src/listeners/native/addon.ts'

const root = join(import.meta.dirname, '..', '..')
const run = promisify(execFile)

/** The environment of a user's shell: without `GRAPEVINE_` settings and the variables of the npm that runs the tests. */
const environment = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^(npm_|INIT_CWD$|GRAPEVINE_)/i.test(name)),
)

const NPM_FLAGS = ['--prefer-offline', '--no-audit', '--no-fund']

const exampleOutputs = {
  'events.mjs': 'node-0 is ready\nlamp/1/set was published by this program: on\n',
  'publish-subscribe.mjs': 'sensors/kitchen/temperature: 21.5\n',
  'work-queue.mjs': 'attempt 1 at order 17\nattempt 2 at order 17\norder 17 is done\n',
}

/** Returns `name@version` of each package installed in `project` that Grapevine's lockfile does not have. */
async function untestedPackages(project: string): Promise<string[]> {
  const read = async (file: string): Promise<string[]> => {
    const { packages } = JSON.parse(await readFile(file, 'utf8')) as {
      packages: Record<string, { version: string }>
    }
    return Object.entries(packages).map(
      ([path, { version }]) => `${path.replace(/.*node_modules\//, '')}@${version}`,
    )
  }
  const tested = await read(join(root, 'package-lock.json'))
  const installed = await read(join(project, 'node_modules', '.package-lock.json'))
  assert.ok(installed.some(entry => entry.startsWith('libp2p@')))
  return installed.filter(entry => !tested.includes(entry) && !entry.startsWith('grapevine-mqtt@'))
}

describe('the package, installed in an empty folder', function () {
  this.timeout(1_200_000)
  let directory: string

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-install-'))
  })
  after(() => rm(directory, { recursive: true }))

  const npm = (folder: string, ...args: string[]) =>
    run('npm', [...args, ...NPM_FLAGS], { cwd: folder, env: environment })

  /** Installs npm 12, which needs a newer Node.js than the system may have. Returns a function that runs it. */
  const installNpm12 = async (): Promise<typeof npm> => {
    const tools = await mkdtemp(join(directory, 'npm-12-'))
    await npm(tools, 'install', '--prefix', tools, 'npm@12')
    const PATH = [join(tools, 'node_modules/.bin'), dirname(process.execPath), environment['PATH']].join(
      delimiter,
    )
    return (folder, ...args) =>
      run('npm', [...args, ...NPM_FLAGS], { cwd: folder, env: { ...environment, PATH } })
  }

  /** Creates a repository with one commit of the working tree, without ignored files. */
  const commitAll = async (): Promise<string> => {
    const repository = join(directory, 'grapevine.git')
    const git = (...args: string[]) =>
      run('git', ['--git-dir', repository, '--work-tree', root, ...args], { cwd: root })
    await run('git', ['init', '--quiet', '--bare', repository])
    await git('add', '--all')
    await git('-c', 'user.name=test', '-c', 'user.email=test@localhost', 'commit', '--quiet', '-m', 'now')
    return `git+file://${repository}`
  }

  /** Packs a copy of the working tree, because packing rebuilds `dist`. Returns the path of the tarball. */
  const pack = async (): Promise<string> => {
    const copy = await mkdtemp(join(directory, 'copy-'))
    await cp(root, copy, {
      recursive: true,
      filter: path => !/\/(\.git|dist|coverage|\.grapevine|node_modules|native\/target)$/.test(path),
    })
    await run('cp', ['-al', join(root, 'node_modules'), copy])
    await npm(copy, 'pack')
    const tarball =
      (await readdir(copy)).find(name => name.endsWith('.tgz')) ?? assert.fail('nothing was packed')
    return join(copy, tarball)
  }

  for (const [how, source, installer, tag] of [
    ['a git URL with npm 12', commitAll, installNpm12, ' @soak'],
    ['a packed tarball', pack, () => Promise.resolve(npm), ' @ci'],
  ] as const) {
    it(`from ${how} has the tested dependencies, and runs a mesh and the embedding examples${tag}`, async () => {
      const project = join(directory, how.replaceAll(' ', '-'))
      await mkdir(project)
      await writeFile(join(project, '.npmrc'), 'allow-git=root\n')
      const npmOfUser = await installer()
      const { stderr } = await npmOfUser(project, 'install', await source())
      assert.doesNotMatch(stderr, /warn.*grapevine-mqtt/)
      assert.deepEqual(await untestedPackages(project), [])
      const installed = join(project, 'node_modules', 'grapevine-mqtt')
      await access(join(installed, 'dist', 'src', 'grapevine.d.ts'))

      await writeFile(
        join(project, 'native.yaml'),
        '{ auth: { anonymous: true }, mqtt: { tls: { engine: native } } }',
      )
      const check = run(
        process.execPath,
        [join(installed, 'bin', 'grapevine.js'), 'config', 'check', 'native.yaml'],
        { cwd: project, env: environment },
      )
      const hasAddon = source === pack && existsSync(ADDON_PATH)
      await (hasAddon ? check : assert.rejects(check, /is native, but .* does not exist/))

      const dev = BrokerProcess.dev(
        ['--nodes', '2', '--port', '0', '--admin-port', '0', '--data-dir', join(project, 'data')],
        { program: join(installed, 'bin', 'grapevine.js') },
      )
      assert.equal((await dev.untilReady()).announced.length, 2)
      dev.signal('SIGTERM')
      assert.equal(await dev.exited, 0)

      const examples = join(project, 'examples')
      await cp(join(installed, 'examples'), examples, { recursive: true })
      assert.deepEqual((await readdir(examples)).sort(), Object.keys(exampleOutputs))
      for (const [name, expected] of Object.entries(exampleOutputs)) {
        const { stdout } = await run(process.execPath, [join(examples, name)], { cwd: project })
        assert.equal(stdout, expected, name)
      }
    })
  }

  it('runs on the Node.js runtime installed next to it with npm 12, as docs/operate/SYSTEMD.md describes @soak', async () => {
    const project = join(directory, 'opt')
    await mkdir(project)
    await writeFile(join(project, 'package.json'), '{ "allowScripts": { "node": true } }')
    const npm12 = await installNpm12()
    await npm12(project, 'install', await pack(), 'node@26')
    const programs = join(project, 'node_modules/.bin')
    const { stdout } = await run(join(programs, 'node'), [join(programs, 'grapevine'), '--version'])
    assert.match(stdout, /\d+\.\d+\.\d+/)
  })
})
