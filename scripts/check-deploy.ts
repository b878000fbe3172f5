/**
 * Validates the load balancer and Prometheus files, the systemd unit and the Helm chart in deploy/ with the programs that read them
 * (`npm run check:deploy`). Exits with 1 if a check fails or its program is missing. The first run may fetch programs (see
 * deploy-tools.ts) and build Helm, which takes minutes. With `--api-server`, it also installs the chart on a private Kubernetes API server.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { errorMessage } from '../core/errors.ts'
import {
  API_SERVER_PROGRAMS,
  debianPrograms,
  debianTool,
  has,
  helm,
  kubernetesValidate,
  type Tool,
} from './deploy-tools.ts'

const { values: flags } = parseArgs({ options: { 'api-server': { type: 'boolean', default: false } } })
const root = join(import.meta.dirname, '..')
const deploy = join(root, 'deploy')
const chart = join(deploy, 'helm/grapevine')
const scratch = mkdtempSync(join(tmpdir(), 'grapevine-deploy-'))

/** Helm values to check the chart with: the defaults, an external etcd, and a set that uses many optional settings. */
const charts = {
  defaults: '{}',
  external: `config: { auth: { anonymous: true }, coordination: { etcd: { endpoints: ['http://etcd:2379'] } } }`,
  most: `
config:
  auth: { passwordFile: /etc/grapevine/secrets/mqtt-access/users }
  coordination: { etcd: { endpoints: ['http://etcd:2379'] } }
  mqtt: { tls: { port: 8883 }, ws: { port: 8083 }, wss: { port: 8084 } }
podAntiAffinity: preferred
secrets: [mqtt-access, mqtt-tls]
adminTokenSecret: admin
image: { tag: test, pullSecrets: [{ name: pull }] }
service:
  { type: LoadBalancer, sticky: true, annotations: { example: 'yes' }, loadBalancerSourceRanges: [192.0.2.0/24], nodePorts: { mqtts: 30883 } }
ingress: { enabled: true, host: mqtt.example.com, className: example, tlsSecret: dashboard-tls }
networkPolicy: { enabled: true, admin: [{ podSelector: { matchLabels: { app: prometheus } } }] }
serviceAccount: { annotations: { example: true } }
probes: { startup: { failureThreshold: 240 } }
extraEnvFrom: [{ secretRef: { name: proxy } }]
priorityClassName: high
storage: { className: fast }
podAnnotations: { prometheus.io/scrape: true }
podLabels: { team: iot }
extraEnv: [{ name: TZ, value: UTC }]
podSecurityContext: { runAsUser: 2000, fsGroup: null }
nodeSelector: { disk: ssd }
tolerations: [{ key: mqtt, operator: Exists }]
`,
}

let passed = 0
let failed = 0

function report(what: string, fault: string | undefined): void {
  if (fault === undefined) passed++
  else failed++
  console.log(fault === undefined ? `ok      ${what}` : `FAILED  ${what}\n${fault}`)
}

/** Runs a program and reports the result. Returns its stdout, or undefined if it failed. */
function check(what: string, { command, env }: Tool, ...args: readonly string[]): string | undefined {
  const [program = '', ...first] = command
  const { status, stdout, stderr, error } = spawnSync(program, [...first, ...args], {
    cwd: root,
    env: { ...process.env, ...env },
    encoding: 'utf8',
  })
  report(what, status === 0 ? undefined : (error?.message ?? stdout + stderr))
  return status === 0 ? stdout : undefined
}

/** Writes a copy of a file with text replaced, and returns its path. Throws if a text is not found. */
function adapted(file: string, replacements: Readonly<Record<string, string>>): string {
  let text = readFileSync(join(deploy, file), 'utf8')
  for (const [from, to] of Object.entries(replacements)) {
    if (!text.includes(from))
      throw new Error(`deploy/${file} does not have "${from}"; adapt scripts/check-deploy.ts`)
    text = text.replaceAll(from, to)
  }
  const copy = join(scratch, file.replace(/.*\//, ''))
  writeFileSync(copy, text)
  return copy
}

function checkDebian(): void {
  const programs = debianPrograms()
  if (programs === undefined)
    return report('balancers and alerts', 'needs haproxy, nginx with njs and promtool; install them')
  const haproxy = debianTool(programs, 'usr/sbin/haproxy')
  const nginx = debianTool(programs, 'usr/sbin/nginx')
  const promtool = debianTool(programs, 'usr/bin/promtool')
  for (const name of ['haproxy.cfg', 'haproxy-sites.cfg'])
    check(`haproxy -c (${name})`, haproxy, '-c', '-f', join(deploy, 'balancers', name))

  // Check an edited copy: nginx would fail to resolve the example host names, and to find modules unpacked into the cache.
  const modules = ['stream', 'stream_js'].map(
    name => `load_module ${programs}/usr/lib/nginx/modules/ngx_${name}_module.so;`,
  )
  const names = Object.fromEntries([0, 1, 2].map(i => [`node-${i}:`, '127.0.0.1:']))
  const config = adapted('balancers/nginx.conf', {
    'include /etc/nginx/modules-enabled/*.conf;': `pid ${scratch}/nginx.pid; ${modules.join(' ')}`,
    ...names,
  })
  adapted('balancers/mqtt-client-id.js', {})
  check('nginx -t', nginx, '-t', '-q', '-e', 'stderr', '-p', scratch, '-c', config)

  check('promtool check rules', promtool, 'check', 'rules', join(deploy, 'monitoring/alerts.yaml'))
  check('promtool test rules', promtool, 'test', 'rules', join(root, 'test/deploy/alerts.rules-test.yaml'))
  adapted('monitoring/alerts.yaml', {})
  writeFileSync(join(scratch, 'viewer.token'), 'token')
  check('promtool check config', promtool, 'check', 'config', adapted('monitoring/prometheus.yaml', {}))
}

function checkChart(): void {
  const tool = helm()
  if (tool === undefined) return report('helm', 'needs Helm, or Go to build it; install one of them')
  const validate = kubernetesValidate()
  if (validate === undefined) report('kubernetes-validate', 'needs python3 with pip; install them')
  for (const [name, text] of Object.entries(charts)) {
    const values = join(scratch, `${name}.yaml`)
    writeFileSync(values, text)
    check(`helm lint (${name})`, tool, 'lint', '--strict', '--values', values, chart)
    const rendered = check(
      `helm template (${name})`,
      tool,
      'template',
      'grapevine',
      '--values',
      values,
      chart,
    )
    if (rendered === undefined || validate === undefined) continue
    const file = join(scratch, `${name}-rendered.yaml`)
    writeFileSync(file, rendered)
    check(`kubernetes-validate (${name})`, validate, '--strict', file)
  }
}

function checkInstallation(): void {
  const what = 'installation on a Kubernetes API server'
  const missing = API_SERVER_PROGRAMS.filter(program => !has(program))
  if (missing.length > 0) return report(what, `needs ${missing.join(', ')} on PATH; see CONTRIBUTING.md`)
  const mocha = { command: [process.execPath, 'node_modules/.bin/mocha'], env: {} }
  check(what, mocha, '--forbid-pending', 'test/deploy/api-server.long.test.ts')
}

function checkUnit(): void {
  if (!has('systemd-analyze'))
    return report('systemd-analyze verify', 'needs systemd-analyze; install systemd')
  const unit = adapted('systemd/grapevine.service', {
    'ExecStart=/opt/grapevine/node_modules/.bin/grapevine': `ExecStart=${root}/bin/grapevine.js`,
  })
  check('systemd-analyze verify', { command: ['systemd-analyze'], env: {} }, 'verify', '--man=no', unit)
}

try {
  mkdirSync(join(scratch, 'logs'))
  for (const part of [
    checkDebian,
    checkUnit,
    checkChart,
    ...(flags['api-server'] ? [checkInstallation] : []),
  ]) {
    try {
      part()
    } catch (error) {
      report(part.name, errorMessage(error))
    }
  }
} finally {
  rmSync(scratch, { recursive: true })
}
console.log(`${passed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
