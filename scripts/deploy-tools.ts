/**
 * Locates the programs that check `deploy/`: the system's, or else a copy in the user's cache, fetched from Debian
 * packages, Go modules or PyPI. Nothing is installed system-wide. A lookup that has to fetch returns undefined if
 * the fetching tool is missing, and throws if fetching fails. `kubernetes-validate` always comes from the cache.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { cached, isCached } from './tool-cache.ts'

const HELM = '4.3.2'
const KUBERNETES_VALIDATE = '1.37.0'
/** Every package whose files are used must be named, because apt does not download a dependency that is already installed. */
const DEBIAN_PACKAGES = ['haproxy', 'nginx', 'libnginx-mod-stream', 'libnginx-mod-stream-js', 'prometheus']
const NGINX_MODULE = 'usr/lib/nginx/modules/ngx_stream_js_module.so'

/** Needed on `PATH` to install the chart on a private API server. These are not fetched. */
export const API_SERVER_PROGRAMS = ['kube-apiserver', 'kubectl', 'etcd', 'openssl']

/** The command line and environment that run a program. */
export interface Tool {
  readonly command: readonly string[]
  readonly env: Readonly<Record<string, string>>
}

/**
 * Returns the root directory that contains `usr/sbin/haproxy`, `usr/sbin/nginx` with its modules, and
 * `usr/bin/promtool`.
 */
export function debianPrograms(): string | undefined {
  const wanted = ['usr/sbin/haproxy', 'usr/sbin/nginx', 'usr/bin/promtool', NGINX_MODULE]
  if (wanted.every(file => existsSync(join('/', file)))) return '/'
  const name = 'debian-deploy'
  if (!isCached(name) && !(has('apt-get') && has('dpkg-deb'))) return undefined
  return cached(name, folder => {
    const archives = join(folder, 'archives')
    mkdirSync(join(archives, 'partial'), { recursive: true })
    // The package database is inconsistent during another installation. Only root can wait for the database's lock.
    const locking = process.getuid?.() === 0 ? 'DPkg::Lock::Timeout=600' : 'Debug::NoLocking=1'
    const options = ['-o', `Dir::Cache::archives=${archives}`, '-o', locking]
    const install = ['install', '-qq', '--download-only', '--yes', '--no-install-recommends', '--reinstall']
    run('apt-get', [...options, ...install, ...DEBIAN_PACKAGES])
    for (const archive of readdirSync(archives).filter(file => file.endsWith('.deb')))
      run('dpkg-deb', ['--extract', join(archives, archive), folder])
    rmSync(archives, { recursive: true })
  })
}

/** Returns a program from `debianPrograms`, with the library path that it needs. */
export function debianTool(root: string, program: string): Tool {
  const libraries = readdirSync(join(root, 'usr/lib')).filter(name => name.endsWith('-linux-gnu'))
  const paths = libraries.map(name => join(root, 'usr/lib', name))
  return { command: [join(root, program)], env: root === '/' ? {} : { LD_LIBRARY_PATH: paths.join(':') } }
}

export function helm(): Tool | undefined {
  if (has('helm')) return { command: ['helm'], env: {} }
  const name = `helm-${HELM}`
  if (!isCached(name) && !has('go')) return undefined
  const folder = cached(name, GOBIN => {
    run('go', ['install', `helm.sh/helm/v4/cmd/helm@v${HELM}`], { GOBIN })
  })
  return { command: [join(folder, 'helm')], env: {} }
}

export function kubernetesValidate(): Tool | undefined {
  const name = `kubernetes-validate-${KUBERNETES_VALIDATE}`
  if (!has('python3') || (!isCached(name) && spawnSync('python3', ['-m', 'pip', '--version']).status !== 0))
    return undefined
  const PYTHONPATH = cached(name, folder => {
    const target = ['--quiet', '--disable-pip-version-check', '--root-user-action=ignore', '--target', folder]
    run('python3', ['-m', 'pip', 'install', ...target, `kubernetes-validate==${KUBERNETES_VALIDATE}`])
  })
  return { command: ['python3', '-m', 'kubernetes_validate'], env: { PYTHONPATH } }
}

export function has(program: string): boolean {
  return (process.env['PATH'] ?? '').split(delimiter).some(folder => existsSync(join(folder, program)))
}

function run(program: string, args: readonly string[], env: Readonly<Record<string, string>> = {}): void {
  execFileSync(program, args, { stdio: ['ignore', 2, 2], env: { ...process.env, ...env } })
}
