import assert from 'node:assert/strict'
import { copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { API_SERVER_PROGRAMS, has, helm as findHelm } from '../../scripts/deploy-tools.ts'
import { startPrivateApiServer, type PrivateApiServer } from './private-api-server.ts'

const root = join(import.meta.dirname, '../..')
const CHART_PATH = 'deploy/helm/grapevine'
const chart = join(root, CHART_PATH)
const RELEASE_0_4_0 = '7f2782d4'
const REQUIRED = '--set=config.auth.anonymous=true,config.coordination.etcd.endpoints={http://etcd:2379}'

describe('the Helm chart on a Kubernetes API server @soak', function () {
  this.timeout(600_000)
  let helmCommand: readonly string[]
  let dir: string
  let server: PrivateApiServer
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
    server = await startPrivateApiServer(dir)
  })
  after(async () => {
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

  async function runInitContainers(count: number): Promise<void> {
    const mount = await mountFiles()
    const json = await field('statefulset/mqtt', '.spec.template.spec.initContainers[0].command')
    const command = JSON.parse(
      json.replace(/\/etc\/grapevine|\/var\/run\/\S+\/serviceaccount/g, mount),
    ) as string[]
    await Promise.all(Array.from({ length: count }, () => server.run(command)))
  }

  it('installs with pod settings under the restricted Pod Security Standard, and lets the preStop hook detect a scale-in', async () => {
    await createNamespace()
    const settings = 'podLabels.tier=1,podAnnotations.scrape=true,podSecurityContext.runAsUser=2000'
    const extraEnv = 'extraEnv=[{"name":"GRAPEVINE_NODE__ZONE","value":"a"}]'
    await helm('install', 'mqtt', chart, REQUIRED, '--set', settings, '--set-json', extraEnv)
    await submitPod()
    assert.equal((await adminToken()).length, 32)

    const mount = await mountFiles()
    const willReturn = () => server.run([process.execPath, join(mount, 'will-return.mjs'), 'mqtt-2', mount])
    await willReturn()
    await helm('upgrade', 'mqtt', chart, '--reuse-values', '--set=replicas=2')
    await assert.rejects(willReturn(), { code: 1, stderr: '' })
  })

  it('keeps the admin token and the security context in an upgrade from 0.4.0', async () => {
    await createNamespace()
    const released = join(dir, 'released.tgz')
    await server.run([
      'git',
      '-C',
      root,
      'archive',
      '--prefix=grapevine/',
      '-o',
      released,
      `${RELEASE_0_4_0}:${CHART_PATH}`,
    ])
    await helm('install', 'mqtt', released, REQUIRED)
    const state = () =>
      Promise.all([adminToken(), field('statefulset/mqtt', '.spec.template.spec.securityContext')])
    const before = await state()
    await helm('upgrade', 'mqtt', chart, '--reuse-values')
    assert.deepEqual(await state(), before)
  })

  it('keeps a token that the operator has replaced', async () => {
    await createNamespace()
    await helm('install', 'mqtt', chart, REQUIRED)
    await kubectl('patch', 'secret/mqtt-admin', '--patch', "stringData: { token: 'the-replacement-token' }")
    await kubectl('rollout', 'restart', 'statefulset/mqtt')
    await helm('upgrade', 'mqtt', chart, REQUIRED)
    assert.equal(await adminToken(), 'the-replacement-token')
  })

  for (const flag of ['--server-side=false', '--server-side=true'])
    it(`keeps the admin token when it is rendered and applied repeatedly with ${flag}`, async () => {
      await createNamespace()
      const synchronize = async (): Promise<string> => {
        await apply(await helm('template', 'mqtt', chart, REQUIRED), flag)
        await runInitContainers(3)
        return adminToken()
      }
      const token = await synchronize()
      assert.match(token, /^\w{48}$/)
      assert.equal(await synchronize(), token)
    })

  it('keeps a token from the init container through an upgrade and a rollback', async () => {
    await helm('install', 'mqtt', chart, REQUIRED, '--create-namespace')
    await runInitContainers(1)
    const token = await adminToken()
    assert.match(token, /^\w{48}$/)
    await helm('upgrade', 'mqtt', chart, REQUIRED)
    await helm('rollback', 'mqtt')
    assert.equal(await adminToken(), token)

    await kubectl('delete', 'secret/mqtt-admin')
    await assert.rejects(runInitContainers(1), /not found\n.*set adminTokenSecret/)
  })
})
