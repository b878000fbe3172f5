import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parse } from 'yaml'
import { claimDataDir } from '../../src/node/data-dir.ts'
import { cleanEnvironment, grapevine, runCli, spawnCli } from '../cli/run-cli.ts'
import { RealMesh } from '../support/real-mesh.ts'

const deploy = join(import.meta.dirname, '../../deploy')

describe('deployment', function () {
  this.timeout(120_000)
  let directory: string
  let flags: string[]

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-supervised-'))
    const ports = ['mqtt', 'mesh', 'admin'].flatMap(name => [`--${name}.port=0`, `--${name}.host=127.0.0.1`])
    flags = [...ports, `--node.dataDir=${join(directory, 'data')}`, '--auth.anonymous']
  })
  afterEach(() => rm(directory, { recursive: true }))

  /** Starts a node, stops it as soon as it is ready, and returns its stdout and stderr. */
  async function startAndStop(env: Readonly<Record<string, string>> = {}): Promise<string> {
    const child = spawn(process.execPath, [grapevine, 'start', ...flags], {
      env: { ...cleanEnvironment(), ...env },
    })
    let output = ''
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        output += text
        if (/^ready$/m.test(output) && !child.killed) child.kill()
      })
    await once(child, 'close')
    assert.equal(child.exitCode, 0, output)
    return output
  }

  describe('in containers:', () => {
    it('a node takes its id from the data directory instead of the host name, and refuses a different configured id', async () => {
      const identity = { cluster: 'grapevine', node: '3f2a9c1be07d', coordination: 'embedded' } as const
      await claimDataDir(join(directory, 'data'), identity)
      assert.match(await startAndStop(), /^3f2a9c1be07d +mqtt:/m)
      const { stdout } = await runCli(['config', 'print', ...flags])
      assert.match(stdout, /id: 3f2a9c1be07d +# data directory/)
      assert.match((await spawnCli(['start', ...flags, '--node.id=other'])).stderr, /DATA_DIR_FOREIGN/)
    })

    it('a node starts in a data directory that holds only lost+found, with the empty zone that Kubernetes passes for a missing label', async () => {
      await mkdir(join(directory, 'data', 'lost+found'), { recursive: true })
      await startAndStop({ GRAPEVINE_NODE__ZONE: '' })
    })

    it('each Compose service that builds the image has a distinct image tag', async () => {
      const { services } = parse(await readFile(join(deploy, 'container/compose.yaml'), 'utf8'), {
        merge: true,
      }) as { services: Record<string, { build?: object; image?: string }> }
      const tags = Object.entries(services).flatMap(([name, { build, image = name }]) =>
        build ? [image] : [],
      )
      assert.equal(new Set(tags).size, 6)
    })

    it('compose.yaml gives Prometheus only a viewer token', async () => {
      const { services, configs } = parse(await readFile(join(deploy, 'container/compose.yaml'), 'utf8'), {
        merge: true,
      }) as { services: Record<string, { environment?: Record<string, string> }>; configs: object }
      const viewers = services['node-0']?.environment?.['GRAPEVINE_ADMIN__VIEWERS']
      assert.match(viewers ?? '', /^prometheus=\$\{VIEWER_TOKEN:\?/)
      assert.partialDeepStrictEqual(configs, { token: { content: '${VIEWER_TOKEN}' } })
      assert.doesNotMatch(JSON.stringify([configs, services['prometheus']]), /ADMIN_TOKEN/)
    })

    for (const file of ['compose.yaml', 'compose.managed.yaml'])
      it(`${file} publishes the dashboard with a required token, and no port beyond loopback`, async () => {
        const { services } = parse(await readFile(join(deploy, 'container', file), 'utf8'), {
          merge: true,
        }) as { services: Record<string, { ports?: string[]; environment?: Record<string, string> }> }
        const { ports, environment } = services['node-0'] ?? {}
        assert.deepEqual(ports, ['127.0.0.1:8080:8080'])
        assert.match(environment?.['GRAPEVINE_ADMIN__TOKEN'] ?? '', /^\$\{ADMIN_TOKEN:\?/)
        for (const port of Object.values(services).flatMap(service => service.ports ?? []))
          assert.match(port, /^127\.0\.0\.1:/)
      })
  })

  describe('with systemd:', () => {
    const setting = async (name: string): Promise<string | undefined> => {
      const unit = await readFile(join(deploy, 'systemd/grapevine.service'), 'utf8')
      return new RegExp(`^${name}=(.*)$`, 'm').exec(unit)?.[1]
    }

    it('a node exits with the RestartPreventExitStatus code for an invalid password file or TLS file', async () => {
      const file = join(directory, 'broken')
      await writeFile(file, 'neither a user nor a certificate\n')
      const tls = ['--mqtt.tls.port=0', `--mqtt.tls.certFile=${file}`, `--mqtt.tls.keyFile=${file}`]
      for (const [more, error] of [
        [[`--auth.passwordFile=${file}`], /AUTH_FILE_INVALID/],
        [[`--auth.passwordFile=${file}`, '--node.workers=2'], /AUTH_FILE_INVALID/],
        [tls, /TLS_FILES_UNUSABLE/],
      ] as const) {
        const { code, stderr } = await spawnCli(['start', ...flags, ...more])
        assert.match(stderr, error)
        assert.equal(String(code), await setting('RestartPreventExitStatus'))
      }
    })

    it('ExecStopPost waits 10 s after exit code 1, but not after a kill or a clean exit', async () => {
      const [, script = ''] = /^\/bin\/sh -c '(.*)'$/.exec((await setting('ExecStopPost')) ?? '') ?? []
      const delay = (EXIT_CODE: string, EXIT_STATUS: string): string =>
        spawnSync('/bin/sh', ['-c', `sleep() { echo $1; }; ${script.replaceAll('$$', '$')}`], {
          env: { EXIT_CODE, EXIT_STATUS },
          encoding: 'utf8',
        }).stdout.trim()
      assert.deepEqual([delay('exited', '1'), delay('killed', 'KILL'), delay('exited', '0')], ['10', '', ''])
    })

    it('the unit can write to the etcd disk that the manual recommends, and starts without it', async () => {
      const manual = await readFile(join(deploy, '../docs/operate/SYSTEMD.md'), 'utf8')
      const [, path] = /`coordination.etcd.managed.dataDir: (\S+)`/.exec(manual) ?? assert.fail()
      assert.equal(await setting('ReadWritePaths'), `-${path!}`)
    })

    it('the unit has OOMPolicy=continue, so that the OOM kill of one worker does not stop the service', async () => {
      assert.equal(await setting('OOMPolicy'), 'continue')
    })
  })

  it('a node without replication still exports grapevine_promoted_replicas, the failover gauge that alerts query', async () => {
    const mesh = await RealMesh.start({
      nodeIds: ['a'],
      store: 'shared',
      config: { sessions: { replicationFactor: 1 } },
    })
    try {
      assert.match(
        await (await fetch(`${mesh.node(0).adminUrl}/metrics`)).text(),
        /^grapevine_promoted_replicas 0$/m,
      )
    } finally {
      await mesh.close()
    }
  })
})
