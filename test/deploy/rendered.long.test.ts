import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { parse, parseAllDocuments } from 'yaml'
import { helm, type Tool } from '../../scripts/deploy-tools.ts'
import { parseConfig } from '../../src/config/parse-config.ts'
import type { NodeConfig } from '../../src/config/schema.ts'
import { parseQuantity } from '../../src/config/quantity.ts'

const chart = join(import.meta.dirname, '../../deploy/helm/grapevine')

interface Manifest {
  readonly kind: string
  readonly spec: Record<string, unknown>
  readonly data: Record<string, string>
}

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

  /** A value is `key=text`, or `key:=json`, whose numbers are floats as in a values file. etcd is external unless a value says otherwise. */
  function render(...values: string[]): Promise<string> {
    const external = [
      'config.auth.anonymous=true',
      'config.coordination.etcd.endpoints:=["http://etcd:2379"]',
    ]
    const flags = [...external, ...values].flatMap(value =>
      value.includes(':=') ? ['--set-json', value.replace(':=', '=')] : ['--set', value],
    )
    return run(tool, 'template', 'grapevine', chart, '--namespace=default', ...flags)
  }

  async function manifestOf(wantedKind: string, ...values: string[]): Promise<Manifest> {
    const manifests = parseAllDocuments(await render(...values)).map(document => document.toJS() as Manifest)
    return manifests.find(({ kind }) => kind === wantedKind) ?? assert.fail()
  }

  async function specOf(wantedKind: string, ...values: string[]): Promise<Manifest['spec']> {
    return (await manifestOf(wantedKind, ...values)).spec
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
    assert.doesNotMatch(await render('adminTokenSecret=own'), /initContainers|\[secrets\]|kind: Secret/)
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

  it('renders the annotations of the Service as strings', async () => {
    assert.match(await render('service.annotations.internal=true'), /"internal": "true"/)
  })

  it('refuses an admin token in config, which the secret would override', async () => {
    await assert.rejects(render('config.admin.token=0123456789abcdef01234567'), /adminTokenSecret/)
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

  it('refuses a misspelt key or choice in config, and accepts the forms that the node accepts', async () => {
    for (const value of [
      'config.session.onStop=keep',
      'config.mqtt.tls.certfile=/tls.crt',
      'config.storage.sync=alway',
      'config.mqtt.listeners:=[{"name":"inside","prot":1884}]',
    ])
      await assert.rejects(render(value), /don't meet the specifications of the schema/, value)
    await render('config.storage.sync=Batch', 'config.mqtt.port:="1884"', 'config.log\\.level=debug')
  })

  it('passes on the settings of a platform', async () => {
    const pod = await podWith(
      'serviceAccount.name=shared',
      'priorityClassName=high',
      'probes.liveness.failureThreshold=9',
      'extraEnvFrom:=[{"secretRef":{"name":"proxy"}}]',
      'extraVolumes:=[{"name":"hooks","configMap":{"name":"hooks"}}]',
      'extraVolumeMounts:=[{"name":"hooks","mountPath":"/hooks"}]',
      'initContainers:=[{"name":"fetch","image":"fetch"}]',
      'affinity:={"nodeAffinity":{"preferredDuringSchedulingIgnoredDuringExecution":[]}}',
    )
    assert.partialDeepStrictEqual(pod, {
      serviceAccountName: 'shared',
      priorityClassName: 'high',
      affinity: { nodeAffinity: {}, podAntiAffinity: {} },
      initContainers: [{ name: 'fetch' }, { name: 'prepare' }],
      volumes: [{ name: 'hooks' }],
      containers: [
        {
          livenessProbe: { failureThreshold: 9, httpGet: { path: '/health' } },
          envFrom: [{ secretRef: { name: 'proxy' } }],
          volumeMounts: [{ name: 'data' }, { name: 'hooks' }],
        },
      ],
    })
    const manifests = await render('serviceAccount.name=shared')
    assert.doesNotMatch(manifests, /^kind: ServiceAccount/m)
    assert.match(manifests, /kind: ServiceAccount, name: shared/)
  })

  it('sets source ranges and node ports, and refuses a node port for a port that is closed', async () => {
    const values = ['service.type=LoadBalancer', 'service.loadBalancerSourceRanges={192.0.2.0/24}']
    assert.partialDeepStrictEqual(await specOf('Service', ...values, 'service.nodePorts.mqtt=31883'), {
      loadBalancerSourceRanges: ['192.0.2.0/24'],
      ports: [{ port: 1883, nodePort: 31883 }],
    })
    await assert.rejects(render('service.nodePorts.mqtts=31883'), /has no port of that name/)
  })

  it('opens only the MQTT ports to other pods with networkPolicy, and the admin port to those listed', async () => {
    const rules = async (...values: string[]): Promise<unknown[]> =>
      ((await specOf('NetworkPolicy', 'networkPolicy.enabled=true', ...values))['ingress'] as []).slice(1)
    const peers = [{ podSelector: { matchLabels: { app: 'prometheus' } } }]
    assert.deepEqual(await rules(), [{ ports: [{ port: 1883 }] }])
    assert.deepEqual((await rules(`networkPolicy.admin:=${JSON.stringify(peers)}`)).at(-1), {
      ports: [{ port: 8080 }],
      from: peers,
    })
  })

  describe('without etcd endpoints', () => {
    const MANAGED = ['config.coordination.etcd.endpoints:=[]', 'config.auth.anonymous=false']

    async function configWith(...values: string[]): Promise<NodeConfig> {
      const { data } = await manifestOf('ConfigMap', ...MANAGED, ...values)
      const config = parse(data['node.yaml']!) as { admin: object }
      return parseConfig({ ...config, admin: { ...config.admin, token: 'the-token-of-the-secret' } })
    }

    it('runs managed etcd, serves only TLS, and accepts only the users of the directory', async () => {
      const files = { certFile: '/run/grapevine/tls/tls.crt' }
      assert.partialDeepStrictEqual(await configWith(), {
        coordination: {
          etcd: { endpoints: ['https://grapevine-2.grapevine-nodes.default.svc.cluster.local:2379'] },
        },
        mqtt: { enabled: false, tls: { port: 8883, ...files } },
        admin: { tls: files },
        auth: { anonymous: false, directory: true },
      })
    })

    it('lets the values override those settings', async () => {
      const config = await configWith(
        'config.mqtt.enabled=true',
        'config.mqtt.tls.certFile=/own.crt',
        'config.auth.directory=false',
        'config.auth.passwordFile=/users',
        'tls.admin=false',
        'etcd.voters=5',
        'replicas=5',
      )
      const { mqtt, auth, admin, coordination } = config
      assert.deepEqual(
        [
          mqtt.enabled,
          mqtt.tls.certFile,
          auth.directory,
          admin.tls.certFile,
          coordination.etcd.endpoints.length,
        ],
        [true, '/own.crt', false, undefined, 5],
      )
    })

    it('refuses fewer pods than voters, except for none', async () => {
      await assert.rejects(render(...MANAGED, 'replicas=2'), /replicas must be at least 3/)
      await render(...MANAGED, 'replicas=0')
    })

    it('points the ServiceMonitor and the Ingress at HTTPS', async () => {
      assert.partialDeepStrictEqual(
        await specOf('ServiceMonitor', ...MANAGED, 'serviceMonitor.enabled=true'),
        {
          endpoints: [
            { scheme: 'https', tlsConfig: { ca: { secret: { name: 'grapevine-ca', key: 'ca.crt' } } } },
          ],
        },
      )
      assert.match(
        await render(...MANAGED, 'ingress.enabled=true', 'ingress.host=mqtt.example.com'),
        /appProtocol: https/,
      )
      await assert.rejects(render('ingress.enabled=true'), /ingress.host is required/)
    })
  })

  it('keeps a configured zone, and refuses an unknown podAntiAffinity', async () => {
    assert.equal(zoneSource(await podWith('config.node.zone=rack-1')), undefined)
    await assert.rejects(podWith('podAntiAffinity=hard'), /required or preferred/)
  })
})
