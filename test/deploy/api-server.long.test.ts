import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { copyFile, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { API_SERVER_PROGRAMS, has, helm as findHelm } from '../../scripts/deploy-tools.ts'
import { grapevine } from '../cli/run-cli.ts'
import { reservePorts, type PortRange } from '../support/free-port-range.ts'
import { startPrivateApiServer, type PrivateApiServer } from './private-api-server.ts'

const root = join(import.meta.dirname, '../..')
const CHART_PATH = 'deploy/helm/grapevine'
const chart = join(root, CHART_PATH)
const RELEASE_0_4_0 = '7f2782d4'
const RELEASE_0_7_0 = '4df7eacab'
const REQUIRED = '--set=config.auth.anonymous=true,config.coordination.etcd.endpoints={http://etcd:2379}'

describe('the Helm chart on a Kubernetes API server @soak', function () {
  this.timeout(600_000)
  let helmCommand: readonly string[]
  let dir: string
  let server: PrivateApiServer
  let ports: PortRange
  let namespace: string
  let namespaceCount = 0

  const helm = (...args: string[]) => server.run([...helmCommand, '-n', namespace, ...args])
  const kubectl = (...args: string[]) => server.run(['kubectl', '-n', namespace, ...args])
  const apply = (manifests: string, ...flags: string[]) =>
    server.run(['kubectl', '-n', namespace, 'apply', '-f', '-', ...flags], manifests)
  const field = (object: string, path: string) => kubectl('get', object, `--output=jsonpath={${path}}`)
  const adminToken = async () => atob(await field('secret/mqtt-admin', '.data.token'))

  before(async function () {
    if (!API_SERVER_PROGRAMS.every(has)) this.skip()
    helmCommand = findHelm()?.command ?? this.skip()
    dir = await mkdtemp(join(tmpdir(), 'grapevine-kubernetes-'))
    ports = await reservePorts(6)
    server = await startPrivateApiServer(dir)
  })
  after(async () => {
    ports?.release()
    await server?.close()
    if (dir !== undefined) await rm(dir, { recursive: true })
  })
  beforeEach(() => {
    namespace = `test-${++namespaceCount}`
  })

  async function createNamespace(): Promise<void> {
    await kubectl('create', 'namespace', namespace)
    await kubectl('label', 'namespace', namespace, 'pod-security.kubernetes.io/enforce=restricted')
    await kubectl('create', 'serviceaccount', 'default')
  }

  /** Submits a pod as the StatefulSet controller would, because admission checks pods and not their templates. */
  async function submitPod(): Promise<void> {
    const { metadata, spec } = JSON.parse(await field('statefulset/mqtt', '.spec.template')) as {
      metadata: object
      spec: { volumes: object[] }
    }
    spec.volumes.push({ name: 'data', persistentVolumeClaim: { claimName: 'data-mqtt-0' } })
    const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { ...metadata, name: 'mqtt-0' }, spec }
    await apply(JSON.stringify(pod), '--dry-run=server')
  }

  /** Returns a directory with the files of the pod's ConfigMap and service account. */
  async function mountFiles(): Promise<string> {
    const mount = await mkdtemp(join(dir, 'pod-'))
    const config = JSON.parse(await field('configmap/mqtt', '.data')) as Record<string, string>
    const token = (await kubectl('create', 'token', 'mqtt')).trim()
    for (const [name, text] of Object.entries({ ...config, namespace, token }))
      await writeFile(join(mount, name), text)
    await copyFile(server.caFile, join(mount, 'ca.crt'))
    return mount
  }

  /** Runs the init containers of these pods at once, each on an empty volume. Returns their directories. */
  async function runInitContainers(...ordinals: number[]): Promise<string[]> {
    const script = await field('statefulset/mqtt', '.spec.template.spec.initContainers[0].command[2]')
    const mounts = await Promise.all(ordinals.map(mountFiles))
    await Promise.all(
      mounts.map(async (mount, index) => {
        const local = (text: string): string =>
          text
            .replace(/\/(etc|run)\/grapevine|\/var\/run\/\S+\/serviceaccount/g, mount)
            .replace(/--host=.*/, '--host=$GRAPEVINE_NODE__ID.localhost')
            .replace('exec grapevine', `exec ${process.execPath} ${grapevine}`)
        // The voters' names must not be looked up on this machine.
        const config = local(await readFile(join(mount, 'node.yaml'), 'utf8')).replace(
          /=mqtt-(\d)\S+/g,
          (_, ordinal: string) => `=mqtt-${ordinal}.localhost:${ports.first + 2 * Number(ordinal)}`,
        )
        await writeFile(join(mount, 'node.yaml'), config)
        const env = [`GRAPEVINE_NODE__ID=mqtt-${ordinals[index]}`, `GRAPEVINE_NODE__DATA_DIR=${mount}/data`]
        await server.run(['env', ...env, 'CERTIFICATE_IP=127.0.0.2', 'sh', '-c', local(script)])
      }),
    )
    return mounts
  }

  async function packageOf(commit: string): Promise<string> {
    const file = join(dir, `${commit}.tgz`)
    await server.run([
      'git',
      '-C',
      root,
      'archive',
      '--prefix=grapevine/',
      '-o',
      file,
      `${commit}:${CHART_PATH}`,
    ])
    return file
  }

  const replaceToken = (token: string) =>
    kubectl('patch', 'secret/mqtt-admin', '--patch', `stringData: { token: ${token} }`)

  it('installs with pod settings under the restricted Pod Security Standard, and lets the preStop hook detect a scale-in', async () => {
    await createNamespace()
    const settings = 'podLabels.tier=1,podAnnotations.scrape=true,podSecurityContext.runAsUser=2000'
    const extraEnv = 'extraEnv=[{"name":"GRAPEVINE_NODE__ZONE","value":"a"}]'
    await helm('install', 'mqtt', chart, REQUIRED, '--set', settings, '--set-json', extraEnv)
    await submitPod()

    const mount = await mountFiles()
    const willReturn = () => server.run([process.execPath, join(mount, 'will-return.mjs'), 'mqtt-2', mount])
    await willReturn()
    await helm('upgrade', 'mqtt', chart, '--reuse-values', '--set=replicas=2')
    await assert.rejects(willReturn(), { code: 1, stderr: '' })
  })

  it('keeps the admin token and the security context in an upgrade from 0.4.0', async () => {
    await createNamespace()
    await helm('install', 'mqtt', await packageOf(RELEASE_0_4_0), REQUIRED)
    const state = () =>
      Promise.all([adminToken(), field('statefulset/mqtt', '.spec.template.spec.securityContext')])
    const before = await state()
    await helm('upgrade', 'mqtt', chart, '--reset-then-reuse-values')
    await runInitContainers(0)
    assert.deepEqual(await state(), before)
  })

  it('keeps a token that the operator has replaced', async () => {
    await createNamespace()
    await helm('install', 'mqtt', chart, REQUIRED)
    await replaceToken('the-replacement-token')
    await kubectl('rollout', 'restart', 'statefulset/mqtt')
    await helm('upgrade', 'mqtt', chart, REQUIRED)
    assert.equal(await adminToken(), 'the-replacement-token')
  })

  for (const flags of [
    ['--server-side=true'],
    ['--server-side=true', '--force-conflicts'],
    ['--server-side=false'],
  ])
    it(`does not bring back a replaced token in a rollback with ${flags.join(' ')}`, async () => {
      await createNamespace()
      await helm('install', 'mqtt', chart, REQUIRED, ...flags)
      await replaceToken('the-replacement-token')
      await helm('upgrade', 'mqtt', chart, REQUIRED, '--set=image.tag=next', ...flags)
      await helm('rollback', 'mqtt', '1', ...flags)
      assert.equal(await adminToken(), 'the-replacement-token')
    })

  for (const flag of ['--server-side=false', '--server-side=true'])
    it(`takes the tokens of 0.7.0 out of the release, with ${flag}`, async () => {
      await createNamespace()
      await helm('install', 'mqtt', await packageOf(RELEASE_0_7_0), REQUIRED, flag)
      await kubectl('patch', 'secret/mqtt-admin', '--patch', 'stringData: { viewers: prometheus=secret }')
      const state = () =>
        Promise.all([
          adminToken(),
          field('secret/mqtt-admin', '.data.viewers'),
          field('service/mqtt', '.spec.ports'),
        ])
      const before = await state()
      await helm('upgrade', 'mqtt', chart, '--reuse-values')
      await runInitContainers(0)
      assert.deepEqual(await state(), before)
      await helm('rollback', 'mqtt')
      assert.deepEqual(await state(), before)

      await helm('upgrade', 'mqtt', chart, '--reuse-values', '--set=replicas=0')
      await helm('upgrade', 'mqtt', chart, '--reuse-values', '--set=replicas=3')
      await runInitContainers(0)
      assert.deepEqual(await state(), before)
      await replaceToken('the-replacement-token')
      await helm('upgrade', 'mqtt', chart, '--reuse-values', '--set=image.tag=next')
      await helm('upgrade', 'mqtt', chart, '--reuse-values', '--set=image.tag=last')
      await helm('rollback', 'mqtt', '4')
      assert.deepEqual(await state(), ['the-replacement-token', ...before.slice(1)])
    })

  it('gives all pods certificates from the same CAs, and creates the etcd cluster only once', async () => {
    await createNamespace()
    await helm('install', 'mqtt', chart, '--set=tls.names={mqtt.example.com}')
    await submitPod()
    const certificate = async (...path: string[]) => new X509Certificate(await readFile(join(...path)))
    const authority = async (secret: string) =>
      new X509Certificate(atob(await field(secret, '.data.ca\\.crt')))
    const createsCluster = (pod: string): boolean => existsSync(join(pod, 'data/etcd/request'))

    const first = await runInitContainers(0, 1, 2)
    assert.deepEqual(first.map(createsCluster), [true, false, false])
    await helm('upgrade', 'mqtt', chart, '--reuse-values', '--set=image.tag=next')
    await helm('rollback', 'mqtt')
    const replaced = await runInitContainers(0)
    assert.deepEqual(replaced.map(createsCluster), [false])

    const [tlsCa, etcdCa] = [await authority('secret/mqtt-ca'), await authority('secret/mqtt-etcd')]
    for (const pod of [...first, ...replaced]) {
      const tls = await certificate(pod, 'tls/tls.crt')
      assert.deepEqual([tls.verify(tlsCa.publicKey), tls.verify(etcdCa.publicKey)], [true, false])
      for (const name of ['localhost', `mqtt.${namespace}`, 'mqtt.example.com'])
        assert.ok(tls.checkHost(name), name)
      assert.ok(tls.checkIP('127.0.0.2'))
      assert.ok((await certificate(pod, 'etcd/tls.crt')).verify(etcdCa.publicKey))
    }

    await helm('uninstall', 'mqtt')
    await helm('install', 'mqtt', chart)
    assert.deepEqual((await runInitContainers(0)).map(createsCluster), [true])
    assert.equal((await authority('secret/mqtt-ca')).fingerprint, tlsCa.fingerprint)
  })

  it('refuses an upgrade to another etcd, and explains how to change the size of the volumes', async () => {
    await createNamespace()
    await helm('install', 'mqtt', chart, REQUIRED, '--set=storage.size=1.5Gi')
    await assert.rejects(helm('upgrade', 'mqtt', chart, '--set=storage.size=1.5Gi'), /cannot switch between/)
    await helm('upgrade', 'mqtt', chart, '--reuse-values')
    const grow = () => helm('upgrade', 'mqtt', chart, '--reuse-values', '--set=storage.size=20Gi')
    await assert.rejects(grow(), /storage.size is 1.5Gi.*Grow the volumes/)
    await kubectl('delete', 'statefulset/mqtt')
    await grow()
  })

  for (const flag of ['--server-side=false', '--server-side=true'])
    it(`keeps the admin token when it is rendered and applied repeatedly with ${flag}`, async () => {
      await createNamespace()
      const synchronize = async (): Promise<string> => {
        await apply(await helm('template', 'mqtt', chart, REQUIRED), flag)
        await runInitContainers(0, 1, 2)
        return adminToken()
      }
      const token = await synchronize()
      assert.match(token, /^\w{48}$/)
      assert.equal(await synchronize(), token)
    })

  it('keeps a token from the init container through an upgrade and a rollback', async () => {
    await helm('install', 'mqtt', chart, REQUIRED, '--create-namespace')
    await runInitContainers(0)
    const token = await adminToken()
    assert.match(token, /^\w{48}$/)
    await helm('upgrade', 'mqtt', chart, REQUIRED)
    await helm('rollback', 'mqtt')
    assert.equal(await adminToken(), token)

    await kubectl('delete', 'secret/mqtt-admin')
    await assert.rejects(runInitContainers(0), /not found\n.*set adminTokenSecret/)
  })
})
