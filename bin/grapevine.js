#!/usr/bin/env node
// Launcher. It uses only old syntax, so that an old Node.js can print a clear error. It finds a recent enough runtime and
// starts the CLI from cli/ (in a clone) or dist/ (in an installed package).
import { spawn, spawnSync } from 'child_process'
import { existsSync } from 'fs'
import module from 'module'
import os from 'os'
import { dirname, join, sep } from 'path'
import { fileURLToPath, pathToFileURL } from 'url'

const root = dirname(dirname(fileURLToPath(import.meta.url)))
const oldest = 26

// Brokers allocate short-lived network buffers outside V8's heap. A small young generation is collected before they pile up; with the
// default size V8 instead marks the whole heap several times per second, which halves throughput and dominates tail latency.
// Without etcd, `dev` may run several nodes in one process, so the size grows with their number. At a fixed size, messages in flight
// would survive the collections, be promoted, and cause a full mark every few seconds.
const nodesPerNursery = 5
const nursery = '--max-semi-space-size=' + Math.min(32, 8 * Math.ceil(nodesHere() / nodesPerNursery))

// By default the heap may quadruple between the last collection during start-up and the next one, and the process keeps that memory.
// The running node adjusts this figure (src/listeners/heap-growth.ts).
const growth = '--heap-growing-percent=50'

// After one burst of messages has survived a collection, V8 would allocate all later ones in the old generation, where only a full mark
// frees them.
const pretenuring = '--no-allocation-site-pretenuring'

// Whenever allocation slows down, V8 would run two or three full collections to shrink the heap. `growth` leaves them little to free.
const reducer = '--no-memory-reducer'

// Waking helper threads costs more than they save on so small a young generation.
const scavenger = '--no-parallel-scavenge'

// A broker runs the same code for months. The fast compiler should optimize it soon, the slow one only where that repays tens of
// milliseconds per function, and a quiet minute should not discard it.
const compiler = [
  '--invocation-count-for-maglev=100',
  '--invocation-count-for-turbofan=12000',
  '--no-flush-bytecode',
]

// V8 marks a large heap with four helper threads, however few cores there are. On a single core they left the broker a fifth of the CPU
// for about 80 ms at a time, and even one helper gains nothing over incremental marking on the main thread.
const cores = os.availableParallelism === undefined ? os.cpus().length : os.availableParallelism()
const helpers =
  cores > 1 ? ['--v8-pool-size=' + Math.min(4, cores)] : ['--v8-pool-size=1', '--no-concurrent-marking']

// V8's default heap limit is at most 4 GB. This uses three quarters of the memory, and leaves the rest to buffers, the store and the
// kernel. A limit set by the operator takes precedence.
const memory = Math.min(
  os.totalmem(),
  process.constrainedMemory === undefined ? Infinity : process.constrainedMemory() || Infinity,
)
const heap = isSet(/max[-_]old[-_]space[-_]size|max[-_]heap[-_]size/)
  ? []
  : ['--max-old-space-size=' + Math.floor((memory * 3) / 4 / 2 ** 20)]

const v8Flags = [nursery, growth, pretenuring, reducer, scavenger].concat(compiler, helpers, heap)

// By default glibc raises its mmap and trim thresholds when a large block is freed, and then keeps up to 64 MB of free memory per arena.
// The running node raises them during bulk traffic (src/system/buffer-reuse.ts). The operator's environment takes precedence.
const env = Object.assign(
  { MALLOC_MMAP_THRESHOLD_: '524288', MALLOC_TRIM_THRESHOLD_: '4194304' },
  process.env,
)

function nodesHere() {
  const line = process.argv.slice(2).join(' ')
  const found = /^dev .*--nodes[ =](\d+)/.exec(line)
  const isOneEach = /--coordination[ =]etcd/.test(line)
  return found === null || isOneEach ? 1 : Math.max(1, Number(found[1]))
}

function isSet(flag) {
  return flag.test(process.execArgv.concat(process.env.NODE_OPTIONS).join())
}

/** Returns the flags of `v8Flags` that this Node.js binary accepts. V8 renames and removes flags, and Node.js exits on an unknown one. */
function acceptedFlags(node) {
  const accepts = flags => {
    const { error, status } = spawnSync(node, flags.concat('--version'), { stdio: 'ignore' })
    return error !== undefined || status === 0
  }
  return accepts(v8Flags) ? v8Flags : v8Flags.filter(flag => accepts([flag]))
}

function fail(message) {
  process.stderr.write('grapevine: ' + message + '\n')
  process.exit(1)
}

// Runs the command under another Node.js binary. The IPC channel tells that child when this process has ended, even by kill -9.
function runWith(node) {
  const argv = acceptedFlags(node).concat(
    process.execArgv.filter(flag => /^--max[-_].*size=/.test(flag)),
    fileURLToPath(import.meta.url),
    process.argv.slice(2),
  )
  const child = spawn(node, argv, { env, stdio: ['inherit', 'inherit', 'inherit', 'ipc'] })
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP']
  signals.forEach(signal => process.on(signal, () => child.kill(signal)))
  child.on('error', error => fail('cannot run ' + node + ' (' + error.message + ')'))
  child.on('exit', (code, signal) => {
    if (signal === null) process.exit(code)
    signals.forEach(name => process.removeAllListeners(name))
    // Applies if this process survives the signal, as the first process of a container does.
    process.exitCode = 128 + os.constants.signals[signal]
    process.kill(process.pid, signal)
  })
}

/** Enables V8's compile cache. It lives in the user's own directory, because anyone who can write to it controls the code that runs. */
function keepCompiled() {
  const { XDG_CACHE_HOME: caches, HOME: home } = process.env
  if (!(caches || home)) return
  module.enableCompileCache(join(caches || join(home, '.cache'), 'grapevine', 'compiled'))
}

/**
 * Node.js reads file metadata and package.json for each of several thousand imports, which takes a sixth of the time to load a broker. Our
 * own modules need neither, and modules of one folder can share their results.
 */
function cacheResolution() {
  const rootUrl = pathToFileURL(root).href + '/'
  const ownFolders = /^(cli|core|src|gossip|coordination|routing|dist)\//
  const formats = { '.ts': 'module-typescript', '.js': 'module' }
  const results = new Map()
  module.registerHooks({
    resolve(specifier, context, nextResolve) {
      const parent = context.parentURL || ''
      const isOwn = parent.startsWith(rootUrl) && ownFolders.test(parent.slice(rootUrl.length))
      const format = formats[specifier.slice(-3)]
      if (isOwn && specifier.startsWith('.') && format !== undefined)
        return { url: new URL(specifier, parent).href, format, shortCircuit: true }
      // `require` has a cache of its own.
      if (context.importAttributes === undefined) return nextResolve(specifier, context)
      const key = parent.slice(0, parent.lastIndexOf('/')) + ' ' + specifier
      if (!results.has(key)) results.set(key, { ...nextResolve(specifier, context), shortCircuit: true })
      return results.get(key)
    },
  })
}

function runHere() {
  keepCompiled()
  cacheResolution()
  // A failover waits for this process to start, so it does not load the command line parser.
  const name = process.argv[2] === 'promoted-replica' ? join('commands', 'promoted-replica') : 'main'
  const sources = join(root, 'cli', name + '.ts')
  const entry = existsSync(sources) ? sources : join(root, 'dist', 'cli', name + '.js')
  if (!existsSync(entry))
    fail('this copy is incomplete, ' + entry + ' is missing; install it again, or run npm run build')
  import(pathToFileURL(entry).href).then(
    cli => cli.main(process.argv.slice(2)),
    error => {
      const missing = /Cannot find package '([^']+)'/.exec(error.message)
      if (error.code !== 'ERR_MODULE_NOT_FOUND' || missing === null) throw error
      fail('its dependencies are not installed (' + missing[1] + ' is missing); run npm ci in ' + root)
    },
  )
}

/** Returns the path of the Node.js binary installed by the npm package `node`, searching upwards from this package. */
function installedNode() {
  for (let folder = root; ; folder = dirname(folder)) {
    const node = join(folder, 'node_modules', '.bin', 'node')
    if (existsSync(node)) return node
    if (folder === dirname(folder)) return undefined
  }
}

function explainOldNode() {
  const project = root.slice(0, root.lastIndexOf(sep + 'node_modules' + sep))
  const remedy = existsSync(join(root, 'package-lock.json'))
    ? 'run npm ci in ' + root + ', which installs one'
    : existsSync(join(project, 'package.json'))
      ? 'run npm pkg set allowScripts.node=true --json && npm install node@26 in ' +
        project +
        ', or install a newer version system-wide'
      : 'install a newer version from https://nodejs.org or your package manager'
  const found = process.versions.node + ' (' + process.execPath + ')'
  fail('Node ' + oldest + ' or newer is needed, this is ' + found + '; ' + remedy)
}

const isAskedForHelp = process.argv.indexOf('--help') !== -1
const isServing = ['start', 'dev', 'dev-node'].indexOf(process.argv[2]) !== -1 && !isAskedForHelp
if (process.platform === 'win32' && isServing) {
  fail(
    'brokers do not run on Windows itself; run them in WSL (wsl --install) or on Linux. ' +
      'Commands that call the admin API of a running node do work on Windows',
  )
} else if (parseInt(process.versions.node) < oldest) {
  const node = installedNode()
  // An IPC channel is taken to mean that `runWith` started this process, and so that the installed runtime is too old as well.
  if (node === undefined || process.connected) explainOldNode()
  else runWith(node)
} else if (isServing && !isSet(/max[-_]semi[-_]space[-_]size/) && !process.connected) {
  // Most of the V8 flags and glibc variables defined above are read only at start-up, so the process replaces itself.
  const missing = acceptedFlags(process.execPath).filter(flag => process.execArgv.indexOf(flag) === -1)
  const argv = [process.execPath].concat(missing, process.execArgv, process.argv.slice(1))
  if (missing.length === 0) runHere()
  else process.execve(process.execPath, argv, env)
} else {
  runHere()
}
