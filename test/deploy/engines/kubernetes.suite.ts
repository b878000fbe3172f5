import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { IClientOptions } from 'mqtt'
import manifest from '../../../package.json' with { type: 'json' }
import { until } from '../../support/polling.ts'
import { Load } from './load.ts'
import { adapt, checkout, manualCommands, releasedTree, saveLogsOfFailure, shell } from './shell.ts'

const CHART = 'deploy/helm/grapevine'
const PASSWORD = 'the-password-of-alice'
/** Lets five pods fit on the one host. */
const ONE_HOST = [
  '--set image.repository=grapevine-test,image.pullPolicy=Never,podAntiAffinity=preferred',
  '--set resources.requests.cpu=200m,resources.requests.memory=256Mi',
].join(' ')

// The manual's commands write files, and find the chart below the working directory.
const directory = mkdtempSync(join(tmpdir(), 'grapevine-kubernetes-'))
symlinkSync(join(checkout, 'deploy'), join(directory, 'deploy'))
after(() => rmSync(directory, { recursive: true }))
// This file exists only in the box of with-kubernetes.sh, so no command can reach another cluster.
const sh = shell(directory, { KUBECONFIG: '/run/kubernetes/kubeconfig' })

async function useNewNamespace(name: string): Promise<void> {
  await sh(`
    kubectl create namespace ${name}
    kubectl label namespace ${name} pod-security.kubernetes.io/enforce=restricted
    kubectl config set-context --current --namespace ${name}`)
}

async function healthy(nodes = 3): Promise<void> {
  await sh(`
    kubectl rollout status statefulset/grapevine --timeout 15m
    kubectl exec grapevine-0 -- grapevine status --wait healthy --nodes ${nodes} --timeout 5m`)
}

function ofPods(path: string): Promise<string[]> {
  return sh(`kubectl get pods --output jsonpath='{.items[*]${path}}'`).then(text => text.split(' '))
}

async function secret(name: string, key: string): Promise<string> {
  return atob(await sh(`kubectl get secret ${name} --output jsonpath='{.data.${key.replace('.', '\\.')}}'`))
}

const saveLogs = saveLogsOfFailure(
  sh,
  `kubectl get pods,pvc; kubectl events
  kubectl logs --selector app.kubernetes.io/instance=grapevine --all-containers --prefix --tail -1`,
)

/** Returns the shell blocks of an operation in the manual. */
const operation = (heading: string): string[] => manualCommands('KUBERNETES-OPERATIONS.md', heading)

async function perform(heading: string): Promise<void> {
  await sh(operation(heading).join('\n'))
}

async function uninstall(): Promise<void> {
  await sh(`
    helm uninstall grapevine --ignore-not-found
    kubectl delete pods --all --grace-period 1 --ignore-not-found`)
}

describe('the chart in Kubernetes, with managed etcd', function () {
  this.timeout(1_800_000)
  let load: Load

  async function service(namespace: string): Promise<IClientOptions> {
    const ca = await secret('grapevine-ca', 'ca.crt')
    const host = `grapevine.${namespace}.svc.cluster.local`
    return { protocol: 'mqtts', host, port: 8883, ca, username: 'alice', password: PASSWORD }
  }

  /** Waits until both new pods own sessions of offline subscribers. Each check of the load distributes them again. */
  async function useNewPods(): Promise<void> {
    await healthy(5)
    await until(async () => {
      await load.assertNothingLost()
      const list = (pod: string): Promise<string> =>
        sh(`kubectl exec ${pod} -- grapevine sessions --disconnected`)
      const lists = await Promise.all(['grapevine-3', 'grapevine-4'].map(list))
      return lists.every(sessions => sessions.includes('subscriber-'))
    }, 'the new pods have offline sessions')
    // Messages must be waiting in those sessions.
    await load.progress()
  }

  async function assertImage(tag: string): Promise<void> {
    await healthy()
    assert.deepEqual(await ofPods('.spec.containers[0].image'), Array(3).fill(`grapevine-test:${tag}`))
  }

  before(() => useNewNamespace('managed'))
  afterEach(saveLogs)
  after(async () => {
    await load?.stop()
    await uninstall()
  })

  it('delivers a first message over TLS within five commands', async () => {
    let [commands] = manualCommands('KUBERNETES.md', 'Install')
    assert.ok(commands !== undefined && commands.trim().split('\n').length <= 5)
    commands = adapt(commands, '--set image.repository="$REPOSITORY"', `${ONE_HOST} --set image.tag=latest`)
    // A user types the password, and waits for the forwarded port.
    commands = adapt(commands, 'kubectl exec -it', `echo ${PASSWORD} | kubectl exec -i`)
    commands = adapt(commands, 'PASSWORD', PASSWORD)
    commands = adapt(
      commands,
      '8883 &',
      `8883 >forwarding & trap 'kill $!' EXIT; until [ -s forwarding ]; do sleep 1; done`,
    )
    assert.match(await sh(commands), /first message$/)
  })

  describe('under load, loses nothing when it', () => {
    before(async () => {
      await healthy()
      load = new Load(await service('managed'))
      await load.start()
    })

    it('scales from 3 to 5 to 3 pods', async () => {
      await perform('Scale out')
      await useNewPods()
      await perform('Scale in')
      await load.assertNothingLost()
    })

    it('scales from 5 to 3 pods whose preStop hook fails', async () => {
      const patch = (spec: object): Promise<string> =>
        sh('kubectl patch statefulset grapevine --patch "$PATCH"', { PATCH: JSON.stringify({ spec }) })
      const updateFrom = (partition: number): object => ({ updateStrategy: { rollingUpdate: { partition } } })
      const container = { name: 'grapevine', lifecycle: { preStop: { exec: { command: ['false'] } } } }
      await perform('Scale out')
      await patch({ ...updateFrom(3), template: { spec: { containers: [container] } } })
      await healthy(5)
      // New pods replicate to the old ones for ten minutes. A lost volume makes the two that will leave replicate to each other.
      await sh(adapt(operation('Replace a lost volume')[0], 'grapevine-1', 'grapevine-3'))
      await useNewPods()

      await sh('kubectl delete events --all')
      await sh(adapt(operation('Scale in')[0], 'replicas=3', 'replicas=3 --force-conflicts'))
      const failed = await sh(
        `kubectl get events --field-selector reason=FailedPreStopHook --output jsonpath='{.items[*].involvedObject.name}'`,
      )
      assert.deepEqual(new Set(failed.split(' ')), new Set(['grapevine-3', 'grapevine-4']))
      await patch(updateFrom(0))
      await load.assertNothingLost()
    })

    it('grows its volumes, without restarting a pod', async () => {
      const pods = await ofPods('.metadata.uid')
      await perform('Grow the volumes')
      const sizes = await sh(
        `kubectl get pvc --output jsonpath='{.items[*].spec.resources.requests.storage}'`,
      )
      assert.equal(sizes, '20Gi 20Gi 20Gi')
      await healthy()
      assert.deepEqual(await ofPods('.metadata.uid'), pods)
      await load.assertNothingLost()
    })

    it('is upgraded, changes its token and is rolled back, which keeps the old token revoked', async () => {
      const statusWith = (token: string): Promise<string> =>
        sh(`kubectl exec grapevine-0 -- grapevine status --token ${token}`)
      await sh(adapt(operation('Upgrade')[0], '--wait', '--set image.tag=next --wait'))
      await assertImage('next')
      await load.assertNothingLost()

      const oldToken = await secret('grapevine-admin', 'token')
      await statusWith(oldToken)
      await perform('Change the admin token')
      const newToken = await secret('grapevine-admin', 'token')
      await load.assertNothingLost()

      await perform('Roll back')
      await assertImage('latest')
      assert.equal(await secret('grapevine-admin', 'token'), newToken)
      await statusWith(newToken)
      await assert.rejects(statusWith(oldToken), { stderr: /token/ })
      await load.assertNothingLost()
    })

    it('refuses a misspelt key, and rolls back a configuration that cannot start', async () => {
      const change = (setting: string): string =>
        adapt(operation('Change the configuration')[0], 'config.log.level=warn', setting)
      const pods = await ofPods('.metadata.uid')
      await assert.rejects(sh(change('config.log.levle=warn')), { stderr: /levle/ })
      assert.deepEqual(await ofPods('.metadata.uid'), pods)

      const missingFile = adapt(change('config.auth.aclFile=/missing'), '--timeout 10m', '--timeout 90s')
      await assert.rejects(sh(missingFile), { stderr: /UPGRADE FAILED/ })
      await healthy()
      assert.doesNotMatch(await sh('helm get values grapevine'), /missing/)
      assert.deepEqual((await ofPods('.metadata.uid')).slice(0, 2), pods.slice(0, 2))
      await load.assertNothingLost()
    })

    it('replaces the lost volume of a voter', async () => {
      await perform('Replace a lost volume')
      await healthy()
      await load.assertNothingLost()
    })

    it('is restored from a backup into a new namespace, except what was acknowledged after the backup', async () => {
      const ca = await secret('grapevine-ca', 'ca.crt')
      // The offline sessions need messages that only the backup has.
      await load.progress()
      const { acknowledged } = load
      await perform('Back up')
      await load.stop()
      const [remove = '', restore = ''] = operation('Restore')
      await sh(remove)
      await useNewNamespace('restored')
      await sh(restore)
      await healthy()
      load.resume({ ...(await service('restored')), ca }, acknowledged)
      await load.assertNothingLost()
    })
  })
})

describe('the chart in Kubernetes, installed from the latest release with an external etcd', function () {
  this.timeout(1_800_000)
  let load: Load

  before(async () => {
    await useNewNamespace('external')
    await sh(`helm install grapevine ${join(releasedTree, CHART)} ${ONE_HOST} --set image.tag=released --wait --timeout 10m \
      --set-json 'config.coordination.etcd.endpoints=["http://10.77.0.1:2379"]' --set config.auth.anonymous=true`)
    await healthy()
    load = new Load({ host: 'grapevine.external.svc.cluster.local', port: 1883 })
    await load.start()
  })
  afterEach(saveLogs)
  after(async () => {
    await load?.stop()
    await uninstall()
  })

  it('is upgraded to this chart and image, and keeps its values and its token', async () => {
    const token = await secret('grapevine-admin', 'token')
    await sh(adapt(operation('Upgrade')[0], '--wait', '--set image.tag=latest --wait'))
    await healthy()
    for (const pod of await ofPods('.metadata.name'))
      assert.equal(await sh(`kubectl exec ${pod} -- grapevine --version`), manifest.version)
    assert.equal(await secret('grapevine-admin', 'token'), token)
    await load.assertNothingLost()
  })
})
