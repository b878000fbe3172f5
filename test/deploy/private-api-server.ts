import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { Authority } from '../support/authority.ts'
import { polling } from '../support/polling.ts'
import { startPrivateEtcd } from '../support/private-etcd.ts'

/** A real Kubernetes API server on loopback, with RBAC. It has no controllers and no kubelet, so no pod runs. */
export interface PrivateApiServer {
  readonly caFile: string
  /** Runs a program whose environment names only this server, and returns its stdout. Rejects unless it exits with 0. */
  run(command: readonly string[], input?: string): Promise<string>
  close(): Promise<void>
}

export async function startPrivateApiServer(dir: string): Promise<PrivateApiServer> {
  const authority = new Authority(dir, 'kubernetes')
  const { caFile } = authority
  const serving = authority.issue('/CN=kubernetes', { names: 'IP:127.0.0.1' })
  const admin = authority.issue('/O=system:masters/CN=admin')
  const [port] = await freePorts(1)
  const env = {
    PATH: process.env['PATH'],
    HOME: dir,
    KUBECONFIG: join(dir, 'kubeconfig'),
    KUBERNETES_SERVICE_HOST: '127.0.0.1',
    KUBERNETES_SERVICE_PORT: String(port),
  }
  const kubeconfig = {
    clusters: [
      { name: 'test', cluster: { server: `https://127.0.0.1:${port}`, 'certificate-authority': caFile } },
    ],
    users: [{ name: 'test', user: { 'client-certificate': admin.certFile, 'client-key': admin.keyFile } }],
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
    'current-context': 'test',
  }
  await writeFile(env.KUBECONFIG, JSON.stringify(kubeconfig), { mode: 0o600 })

  const etcd = await startPrivateEtcd()
  const flags = [
    `--etcd-servers=${etcd.url}`,
    '--bind-address=127.0.0.1',
    '--advertise-address=127.0.0.1',
    '--endpoint-reconciler-type=none',
    `--secure-port=${port}`,
    `--tls-cert-file=${serving.certFile}`,
    `--tls-private-key-file=${serving.keyFile}`,
    `--client-ca-file=${caFile}`,
    '--authorization-mode=RBAC',
    `--service-account-issuer=https://127.0.0.1:${port}`,
    `--service-account-key-file=${serving.certFile}`,
    `--service-account-signing-key-file=${serving.keyFile}`,
    '--service-cluster-ip-range=10.96.0.0/24',
  ]
  const child = spawn('kube-apiserver', flags, { env, stdio: ['ignore', 'ignore', 'pipe'] })
  const exited = once(child, 'exit')
  let log = ''
  child.stderr.on('data', (chunk: Buffer) => (log = (log + String(chunk)).slice(-4000)))

  const server: PrivateApiServer = {
    caFile,
    async run([program = '', ...args], input) {
      const running = promisify(execFile)(program, args, { env })
      running.child.stdin?.end(input)
      return (await running).stdout
    },
    async close() {
      child.kill('SIGKILL')
      await exited
      await etcd.close()
    },
  }
  try {
    await polling({ timeoutMs: 240_000, intervalMs: 1000 }).until(() => {
      if (child.exitCode !== null) throw new Error(`exit code ${child.exitCode}`)
      return server.run(['kubectl', 'get', '--raw=/readyz']).then(Boolean, () => false)
    })
  } catch (cause) {
    await server.close()
    throw new Error(`kube-apiserver did not become ready:\n${log}`, { cause })
  }
  return server
}
