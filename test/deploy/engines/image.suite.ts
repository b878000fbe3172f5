import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import manifest from '../../../package.json' with { type: 'json' }
import { eventually } from '../../support/polling.ts'
import { Load } from './load.ts'
import { adapt, checkout, manualCommands, saveLogsOfFailure, shell } from './shell.ts'

/** The name of the image, the container and the volume. */
const NAME = 'grapevine-test'
const sh = shell(checkout)
const remove = (): Promise<string> =>
  sh(`docker rm --force --volumes ${NAME}; docker volume rm --force ${NAME}`)

describe('the image in Docker', function () {
  this.timeout(900_000)
  let load: Load | undefined

  beforeEach(remove)
  afterEach(saveLogsOfFailure(sh, `docker logs ${NAME}`))
  afterEach(async () => {
    await load?.stop()
    await remove()
  })

  /** Runs the manual's commands for one node, and returns the admin token. */
  async function run(flags = '', nodeFlags = ''): Promise<string> {
    let [commands] = manualCommands('DOCKER.md', 'One node')
    commands = adapt(commands, 'docker build', '# docker build')
    commands = adapt(commands, 'docker run', `docker run --detach --name ${NAME} ${flags}`)
    commands = adapt(commands, '-v grapevine:', `-v ${NAME}:`)
    commands = adapt(commands, 'grapevine start', `${NAME} start ${nodeFlags}`)
    const [token = ''] = (await sh(commands)).split('\n')
    await sh(`docker exec ${NAME} grapevine status --wait ready`)
    return token
  }

  async function startLoad(): Promise<Load> {
    load = new Load({ host: '127.0.0.1', port: 1883 })
    await load.start()
    return load
  }

  it('loses nothing when its container is replaced, and when it is killed', async () => {
    await run()
    const load = await startLoad()
    await sh(`docker stop --time 620 ${NAME}`)
    assert.equal(await sh(`docker wait ${NAME}`), '0')
    await sh(`docker rm ${NAME}`)
    await run()
    await load.assertNothingLost()
    await sh(`docker kill ${NAME}; docker wait ${NAME}; docker start ${NAME}`)
    await load.assertNothingLost()
  })

  it('becomes healthy, and serves the admin API only with the token', async () => {
    const token = await run()
    const status = async (headers = {}): Promise<number> =>
      (await fetch('http://127.0.0.1:8080/metrics', { headers })).status
    assert.deepEqual([await status(), await status({ authorization: `Bearer ${token}` })], [401, 200])
    await eventually(async () =>
      assert.equal(await sh(`docker inspect --format '{{.State.Health.Status}}' ${NAME}`), 'healthy'),
    )
  })

  it('runs several workers on a read-only file system', async () => {
    await run('--read-only', '--node.workers 2')
    await (await startLoad()).assertNothingLost()
  })

  it('uses the native TLS engine', async () => {
    await sh(`docker run --detach --name ${NAME} --entrypoint sh ${NAME} -c '
      openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=localhost -keyout key.pem -out cert.pem &&
      exec grapevine start --auth.anonymous true --mqtt.tls.port 8883 --mqtt.tls.certFile cert.pem --mqtt.tls.keyFile key.pem'`)
    await sh(`docker exec ${NAME} grapevine status --wait ready`)
    assert.match(await sh(`docker logs ${NAME} 2>&1`), /"engine":"native"/)
  })

  it('names the uid that cannot write to a mounted directory, and starts once that uid owns it', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-mount-'))
    const mount = `--volume ${directory}:/var/lib/grapevine`
    const chown = (owner: string): Promise<string> =>
      sh(`docker run --rm --user 0 --entrypoint chown ${mount} ${NAME} -R ${owner} /var/lib/grapevine`)
    try {
      await chown('0')
      const start = `--name ${NAME} --user 12345 ${mount} ${NAME} start --auth.anonymous true`
      await assert.rejects(sh(`docker run --rm ${start}`), { stderr: /DATA_DIR_UNWRITABLE.*uid 12345/s })
      await chown('12345')
      await sh(`docker run --detach ${start}; docker exec ${NAME} grapevine status --wait ready`)
    } finally {
      await remove()
      await chown('$(id -u)')
      await rm(directory, { recursive: true })
    }
  })

  it('has OCI labels', async () => {
    const labels: unknown = JSON.parse(
      await sh(`docker image inspect --format '{{json .Config.Labels}}' ${NAME}`),
    )
    assert.partialDeepStrictEqual(labels, {
      'org.opencontainers.image.title': 'Grapevine',
      'org.opencontainers.image.version': manifest.version,
      'org.opencontainers.image.licenses': manifest.license,
    })
  })

  it('has the licenses of Grapevine, etcd and the libraries that they link', async () => {
    const licenses = {
      '/opt/grapevine/LICENSE': /Apache License/,
      '/opt/grapevine/dist/native/THIRD-PARTY-LICENSES.txt': /rustls/,
      '/opt/grapevine/node_modules/fastify/LICENSE': /MIT License/,
      '/usr/local/share/licenses/etcd/go/LICENSE': /The Go Authors/,
      '/usr/local/share/licenses/etcd/go.etcd.io/etcd/server/v3/LICENSE': /Apache License/,
      '/usr/local/share/licenses/etcd/go.etcd.io/bbolt/LICENSE': /MIT License/,
    }
    for (const [file, text] of Object.entries(licenses))
      assert.match(await sh(`docker run --rm --entrypoint cat ${NAME} ${file}`), text)
  })
})
