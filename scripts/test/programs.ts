/** Finds the external programs that tests run, and gets missing ones from the system's APT repositories. */
import { execFileSync, spawnSync } from 'node:child_process'
import { accessSync, constants, globSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { cached } from '../tool-cache.ts'

/** The Debian package of each program. */
export const programs = {
  etcd: 'etcd-server',
  etcdctl: 'etcd-client',
  mosquitto: 'mosquitto',
  mosquitto_ctrl: 'mosquitto',
  mosquitto_passwd: 'mosquitto',
  mosquitto_pub: 'mosquitto-clients',
  mosquitto_sub: 'mosquitto-clients',
  haproxy: 'haproxy',
  influxd: 'influxdb',
  initdb: 'postgresql',
  postgres: 'postgresql',
  pgbouncer: 'pgbouncer',
  openssl: 'openssl',
  ip: 'iproute2',
  nft: 'nftables',
  chromium: 'chromium',
  tini: 'tini',
  webhook: 'webhook',
  xfs_io: 'xfsprogs',
} as const

export type Program = keyof typeof programs

/** Folders to search in an unpacked package. Chromium's own is first: its usr/bin script uses absolute paths. */
const PROGRAM_FOLDERS = ['usr/lib/chromium', 'usr/lib/postgresql/*/bin', 'usr/bin', 'usr/sbin', 'bin', 'sbin']

/**
 * Makes the programs available on this process's PATH, and returns those that remain missing. Root installs packages; other users
 * get them unpacked into their cache.
 */
export function providePrograms(wanted: readonly Program[]): Program[] {
  // Debian keeps servers in directories that are not on an ordinary user's PATH.
  const addServerFolders = (): void => {
    const folders = [process.env['PATH'], '/usr/sbin', '/sbin', ...globSync('/usr/lib/postgresql/*/bin')]
    process.env['PATH'] = folders.join(delimiter)
  }
  addServerFolders()
  const missing = (): Program[] => wanted.filter(program => !isOnPath(program))
  if (missing().length === 0 || !isOnPath('apt-get')) return missing()
  if (process.getuid?.() === 0) {
    install(packagesOf(missing()))
    // Add the folders again: PostgreSQL's is named after its version and exists only after installation.
    addServerFolders()
  }
  // Unpack the packages one by one, so that a package missing from this distribution does not block the others.
  for (const name of packagesOf(missing())) {
    try {
      process.env['PATH'] = [process.env['PATH'], join(unpacked(name), 'wrappers')].join(delimiter)
    } catch (error) {
      console.error(`could not get the package ${name}: ${(error as Error).message}`)
    }
  }
  return missing()
}

export function packagesOf(wanted: readonly Program[]): string[] {
  return [...new Set(wanted.map(program => programs[program]))]
}

function isOnPath(program: string): boolean {
  return (process.env['PATH'] ?? '').split(delimiter).some(folder => {
    try {
      accessSync(join(folder, program), constants.X_OK)
      return true
    } catch {
      return false
    }
  })
}

function install(packages: readonly string[]): void {
  console.error(`installing ${packages.join(', ')} for the tests`)
  aptGet('update')
  aptGet('-o', 'DPkg::Lock::Timeout=600', 'install', '--yes', '--no-install-recommends', ...packages)
}

/** Unpacks a package and its missing dependencies into a cache folder, whose `wrappers` subfolder belongs on PATH. */
function unpacked(name: string): string {
  return cached(`debian-${name}`, folder => {
    console.error(`unpacking ${name} into the user's cache for the tests`)
    const state = join(folder, 'apt')
    const archives = join(state, 'archives')
    for (const directory of [archives, join(state, 'lists')])
      mkdirSync(join(directory, 'partial'), { recursive: true })
    const options = [`Dir::Cache=${state}`, `Dir::State::Lists=${state}/lists`, 'Debug::NoLocking=1'].flatMap(
      option => ['-o', option],
    )
    // Ignore the result: `update` can fail because of a repository that the download does not need.
    aptGet(...options, 'update')
    if (
      !aptGet(
        ...options,
        'install',
        '--download-only',
        '--reinstall',
        '--yes',
        '--no-install-recommends',
        name,
      )
    )
      throw new Error('apt-get could not download it; see its output above')
    for (const archive of readdirSync(archives).filter(file => file.endsWith('.deb')))
      execFileSync('dpkg-deb', ['--extract', join(archives, archive), folder])
    rmSync(state, { recursive: true })
    for (const [program, owner] of Object.entries(programs)) if (owner === name) writeWrapper(folder, program)
  })
}

/** Writes a script that runs the program with the unpacked libraries. Its paths are relative, because `cached` renames the folder later. */
function writeWrapper(folder: string, program: string): void {
  const [file] = PROGRAM_FOLDERS.flatMap(candidate => globSync(join(candidate, program), { cwd: folder }))
  if (file === undefined) throw new Error(`it does not contain ${program}`)
  const script = [
    '#!/bin/sh',
    'root="${0%/*}/.."',
    'for libraries in "$root"/usr/lib/*-linux-gnu* "$root"/usr/lib/*-linux-gnu*/pulseaudio "$root"/lib/*-linux-gnu*; do',
    '  export LD_LIBRARY_PATH="$libraries${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"',
    'done',
    `exec "$root/${file}" "$@"`,
  ]
  mkdirSync(join(folder, 'wrappers'), { recursive: true })
  writeFileSync(join(folder, 'wrappers', program), `${script.join('\n')}\n`, { mode: 0o755 })
}

function aptGet(...args: string[]): boolean {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' }
  return spawnSync('apt-get', ['-qq', ...args], { stdio: ['ignore', 2, 2], env }).status === 0
}
