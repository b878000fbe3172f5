/** `build` compiles the native TLS addon, `lint` checks its source, and `pack` copies it into dist/ if it has been built. */
import { spawnSync } from 'node:child_process'
import { copyFileSync, cpSync, existsSync, globSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { ADDON_PATH, loadAddon } from '../src/listeners/native/addon.ts'

const crate = dirname(ADDON_PATH)
const LICENSES_PATH = join(crate, 'THIRD-PARTY-LICENSES.txt')

/** A line of cargo's JSON output. */
interface CargoMessage {
  readonly manifest_path?: string
  readonly filenames?: readonly string[]
}

function fail(message: string): never {
  console.error(message)
  process.exit(1)
}

function requireTools(): void {
  const optional = "Grapevine also runs without it, on Node's TLS."
  if (process.platform !== 'linux') fail(`The native TLS engine supports only Linux. ${optional}`)
  if (spawnSync('cargo', ['--version']).status !== 0)
    fail(
      `The native TLS engine needs Rust, but cargo is missing or has no toolchain. Install Rust with rustup, and a C compiler. ${optional}`,
    )
}

function cargo(args: readonly string[], stdout: 'inherit' | 'pipe' = 'inherit'): string {
  const result = spawnSync('cargo', args, {
    cwd: crate,
    encoding: 'utf8',
    stdio: ['ignore', stdout, 'inherit'],
  })
  if (result.status !== 0) fail(`cargo ${args[0]} failed; see its output above`)
  return result.stdout
}

function build(): void {
  requireTools()
  const output = cargo(['build', '--release', '--locked', '--message-format=json-render-diagnostics'], 'pipe')
  const messages = output
    .trim()
    .split('\n')
    .map(line => JSON.parse(line) as CargoMessage)
  const library = messages
    .flatMap(({ filenames = [] }) => filenames)
    .find(file => basename(file) === 'libgrapevine_tls.so')
  // Overwriting the file in place would crash the brokers that have it loaded.
  copyFileSync(library ?? fail('cargo built no shared library'), `${ADDON_PATH}.new`)
  renameSync(`${ADDON_PATH}.new`, ADDON_PATH)
  writeLicenses(new Set(messages.flatMap(({ manifest_path: manifest }) => manifest ?? [])))
  requireLoadable()
  console.log(`built ${ADDON_PATH}`)
}

/** The licenses of the linked crates must accompany the binary. */
function writeLicenses(manifests: ReadonlySet<string>): void {
  const dependencies = [...manifests].filter(manifest => dirname(manifest) !== crate).sort()
  const sections = dependencies.map(manifest => {
    const folder = dirname(manifest)
    const license = /^license = "(.*)"/m.exec(readFileSync(manifest, 'utf8'))?.[1] ?? 'see below'
    const texts = globSync('LICENSE*', { cwd: folder }).map(file => readFileSync(join(folder, file), 'utf8'))
    return [`== ${basename(folder)}: ${license}\n`, ...texts].join('\n')
  })
  writeFileSync(LICENSES_PATH, sections.join('\n'))
}

function requireLoadable(): void {
  const addon = loadAddon()
  if (typeof addon === 'string') fail(`${addon}; delete it, or rebuild it with npm run build:native`)
}

function lint(): void {
  requireTools()
  cargo(['fmt', '--check'])
  cargo(['clippy', '--release', '--locked', '--', '-D', 'warnings'])
}

function pack(): void {
  if (!existsSync(ADDON_PATH)) return
  requireLoadable()
  for (const file of [ADDON_PATH, LICENSES_PATH].filter(existsSync))
    cpSync(file, join(crate, '../dist/native', basename(file)), { dereference: true })
}

const commands: Partial<Record<string, () => void>> = { build, lint, pack }
const command = commands[process.argv[2] ?? ''] ?? fail('usage: native.ts build|lint|pack')
command()
