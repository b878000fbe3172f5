import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { parseAllDocuments } from 'yaml'
import { helm, type Tool } from '../../scripts/deploy-tools.ts'
import { parseQuantity } from '../../src/config/quantity.ts'

const chart = join(import.meta.dirname, '../../deploy/helm/grapevine')

interface PodSpec {
  readonly securityContext: object
  readonly terminationGracePeriodSeconds: number
  readonly affinity: { readonly podAntiAffinity: Readonly<Record<string, unknown>> }
  readonly volumes: readonly { readonly name: string; readonly emptyDir?: object }[]
  readonly containers: readonly [
    {
      readonly env: readonly { name: string; valueFrom?: { fieldRef?: { fieldPath: string } } }[]
      readonly lifecycle: { preStop: { exec: { command: readonly string[] } } }
      readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[]
    },
  ]
}

async function run({ command: [program = '', ...first], env }: Tool, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(program, [...first, ...args], {
    env: { ...process.env, ...env },
  })
  return stdout
}

describe('the Helm chart @soak', function () {
  this.timeout(600_000)
  let tool: Tool

  before(function () {
    tool = helm() ?? this.skip()
  })

  /** A value is `key=text`, or `key:=json`, whose numbers are floats as in a values file. */
  function render(...values: string[]): Promise<string> {
    const required = ['config.auth.anonymous=true', 'config.coordination.etcd.endpoints={http://etcd:2379}']
    const flags = [...required, ...values].flatMap(value =>
      value.includes(':=') ? ['--set-json', value.replace(':=', '=')] : ['--set', value],
    )
    return run(tool, 'template', 'grapevine', chart, ...flags)
  }

  async function specOf(wantedKind: string, ...values: string[]): Promise<Record<string, unknown>> {
    const manifests = parseAllDocuments(await render(...values)).map(
      document => document.toJS() as { kind: string; spec: Record<string, unknown> },
    )
    return manifests.find(({ kind }) => kind === wantedKind)?.spec ?? assert.fail()
  }

  async function podWith(...values: string[]): Promise<PodSpec> {
    const { template } = await specOf('StatefulSet', ...values)
    return (template as { spec: PodSpec }).spec
  }

  const zoneSource = ({ containers }: PodSpec): string | undefined =>
    containers[0].env.find(({ name }) => name === 'GRAPEVINE_NODE__ZONE')?.valueFrom?.fieldRef?.fieldPath

  it('renders the same manifests every time', async () => {
    assert.equal(await render(), await render())
  })

  it('has no init container and no access to secrets with adminTokenSecret', async () => {
    assert.doesNotMatch(await render('adminTokenSecret=own'), /create-token|\[secrets\]|kind: Secret/)
  })

  it('adds pod labels and annotations as strings, and refuses those that it depends on', async () => {
    const { template } = await specOf(
      'StatefulSet',
      'podLabels.build:=20270102',
      'podAnnotations.scrape=true',
    )
    assert.partialDeepStrictEqual(template, {
      metadata: {
        labels: { build: '20270102', 'app.kubernetes.io/name': 'grapevine' },
        annotations: { scrape: 'true' },
      },
    })
    for (const value of ['podLabels:={"app.kubernetes.io/name":"x"}', 'podAnnotations.checksum/config=x'])
      await assert.rejects(render(value), /cannot set/)
  })

  it('appends extraEnv, which replaces variables of the same name', async () => {
    const pod = await podWith('extraEnv:=[{"name":"GRAPEVINE_NODE__ZONE","value":"a"}]')
    assert.deepEqual(pod.containers[0].env.at(-1), { name: 'GRAPEVINE_NODE__ZONE', value: 'a' })
    assert.equal(zoneSource(pod), undefined)
  })

  it('merges podSecurityContext with its defaults, and refuses to run without it', async () => {
    const defaults = (await podWith()).securityContext
    const changed = (await podWith('podSecurityContext.runAsUser=7', 'podSecurityContext.fsGroup=null'))
      .securityContext
    assert.deepEqual({ ...changed, fsGroup: 1000 }, { ...defaults, runAsUser: 7 })
    assert.ok(!('fsGroup' in changed))
    await assert.rejects(podWith('podSecurityContext=null'), /podSecurityContext is missing/)
  })

  it('routes by client address only with service.sticky', async () => {
    const routing = async (...values: string[]): Promise<unknown[]> => {
      const { sessionAffinity, externalTrafficPolicy } = await specOf('Service', ...values)
      return [sessionAffinity, externalTrafficPolicy]
    }
    assert.deepEqual(await routing('service.type=LoadBalancer'), [undefined, undefined])
    assert.deepEqual(await routing('service.sticky=true'), ['ClientIP', undefined])
    assert.deepEqual(await routing('service.sticky=true', 'service.type=LoadBalancer'), ['ClientIP', 'Local'])
  })

  it('probes and drains over HTTPS with admin.tls', async () => {
    const tls = ['config.admin.tls.certFile=/tls.crt', 'config.admin.tls.keyFile=/tls.key']
    const pod = JSON.stringify(await podWith(...tls, 'adminCaFile=/ca.crt'))
    assert.equal(pod.match(/"scheme":"HTTPS"/g)?.length, 3)
    assert.match(pod, /"GRAPEVINE_ADMIN_CA","value":"\/ca.crt".*--admin=https:/)
    assert.doesNotMatch(JSON.stringify(await podWith()), /https|ADMIN_CA/i)
    await assert.rejects(podWith(...tls), /set both config.admin.tls and adminCaFile/)
    await assert.rejects(podWith('config.admin.enabled=false'), /must be true/)
  })

  it('exposes no plain port with mqtt.enabled: false', async () => {
    const { ports } = await specOf('Service', 'config.mqtt.enabled=false', 'config.mqtt.tls.port=8883')
    assert.deepEqual(ports, [{ name: 'mqtts', port: 8883, targetPort: 'mqtts' }])
    await assert.rejects(podWith('config.mqtt.enabled=false'), /the Service has no port/)
  })

  it('mounts a writable /tmp, where workers create their sockets', async () => {
    const { containers, volumes } = await podWith('config.node.workers=2')
    const mount = containers[0].volumeMounts.find(({ mountPath }) => mountPath === '/tmp')
    assert.ok(volumes.find(({ name }) => name === mount?.name)?.emptyDir)
  })

  it('allows at most one pod per host by default, and takes node.zone from the zone label', async () => {
    const pod = await podWith()
    assert.deepEqual(Object.keys(pod.affinity.podAntiAffinity), [
      'requiredDuringSchedulingIgnoredDuringExecution',
    ])
    assert.equal(zoneSource(pod), "metadata.labels['topology.kubernetes.io/zone']")
  })

  it('uses the Kubernetes node name as node.zone when pods may share a host', async () => {
    const pod = await podWith('podAntiAffinity=preferred')
    assert.deepEqual(Object.keys(pod.affinity.podAntiAffinity), [
      'preferredDuringSchedulingIgnoredDuringExecution',
    ])
    assert.equal(zoneSource(pod), 'spec.nodeName')
  })

  it('reads durations as the node does, for the grace period and the preStop hook', async () => {
    for (const text of ['1500ms', '90s', '10m', '1h30m', '1.5 Hours', '1d 2min', '1w']) {
      const seconds = Math.ceil((parseQuantity(text, 'milliseconds') ?? NaN) / 1000)
      const pod = await podWith(`drain.seconds=${text}`, `config.sessions.drainTimeoutMs=${text}`)
      assert.equal(pod.terminationGracePeriodSeconds, 2 * seconds + 20, text)
      assert.match(
        pod.containers[0].lifecycle.preStop.exec.command.join(' '),
        new RegExp(`timeout ${seconds} `),
      )
    }
    for (const [value, seconds] of [
      ['config.sessions.drainTimeoutMs:=1200000', 1520],
      ['config.sessions.drainTimeoutMs:="120000"', 440],
      ['config.sessions.drainTimeoutMs=0', 320],
      ['config.sessions.drainTimeoutMs=null', 920],
      ['drain.seconds=600', 1220],
    ] as const)
      assert.equal((await podWith(value)).terminationGracePeriodSeconds, seconds, value)
    for (const text of ['1M', '10 parsecs', '1h30', 'soon'])
      await assert.rejects(podWith(`drain.seconds=${text}`), /drain\.seconds must be a number or a duration/)
  })

  it('refuses misspelt values, and values of the wrong type', async () => {
    for (const value of [
      'replica=5',
      'image.tags=x',
      'drain.rate=5',
      'service.typ=x',
      'storage.class=x',
      'resources.limit.cpu=1',
      'heap=2Gi',
      'drain.ratePerSecond=fast',
    ])
      await assert.rejects(podWith(value), /don't meet the specifications of the schema/, value)
    await podWith('replicas:="5"', 'heap=1024', 'global.team=iot', 'resources.limits.cpu=2')
  })

  it('keeps a configured zone, and refuses an unknown podAntiAffinity', async () => {
    assert.equal(zoneSource(await podWith('config.node.zone=rack-1')), undefined)
    await assert.rejects(podWith('podAntiAffinity=hard'), /required or preferred/)
  })
})
