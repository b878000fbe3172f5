import assert from 'node:assert/strict'
import { createAdminServer, type AdminServer } from '../../src/admin/admin-server.ts'
import type { ModeEstimateView, ModeStatusView } from '../../src/schemas/admin/mode.ts'
import type { ModeStatus, PastSwitch, SwitchStatus } from '../../core/ports/subscription-mode.ts'
import { adminOptions, FakeControl } from '../admin/fake-node.ts'
import { runCli } from './run-cli.ts'

const inflight: SwitchStatus = {
  from: 'gossip',
  to: 'etcd',
  phase: 'compare',
  startedAtMs: 1000,
  phaseAtMs: 2000,
  requestedBy: 'node-1',
  done: ['node-0'],
  members: ['node-0', 'node-1'],
}
const switched: PastSwitch = {
  epoch: 7,
  from: 'gossip',
  to: 'etcd',
  outcome: 'switched',
  reason: undefined,
  startedAtMs: 1000,
  endedAtMs: 3500,
}
const abortedSwitch: PastSwitch = { ...switched, outcome: 'aborted', reason: 'node-1 left during compare' }

/** Returns the statuses in turn, then repeats the last one. */
class SteppingControl extends FakeControl {
  statuses: ModeStatus[] = []

  override mode(): ModeStatus {
    return (this.statuses.length > 1 ? this.statuses.shift() : this.statuses[0]) ?? super.mode()
  }
}

describe('grapevine mode', () => {
  let control: SteppingControl
  let server: AdminServer

  beforeEach(async () => {
    control = new SteppingControl()
    server = await createAdminServer(adminOptions({ control }))
  })

  afterEach(() => server.close())

  const mode = (...args: string[]): ReturnType<typeof runCli> =>
    runCli(['mode', ...args, '--admin', server.url])
  const idle = (last: PastSwitch | undefined, mode: 'gossip' | 'etcd' = 'gossip'): ModeStatus => ({
    mode,
    epoch: last?.epoch ?? 1,
    current: undefined,
    last,
  })
  const running: ModeStatus = { mode: 'gossip', epoch: 6, current: inflight, last: undefined }

  it('get: shows the mode, the progress of the current switch, and the last switch', async () => {
    control.statuses = [{ ...running, last: abortedSwitch }]
    assert.equal(
      (await mode('get')).stdout,
      'mode gossip (epoch 6)\n' +
        'switching gossip → etcd, compare: 1 of 2 members done, waiting for node-1\n' +
        'last switch: gossip → etcd aborted after 2.5 s, 1970-01-01 00:00:03 UTC: node-1 left during compare\n',
    )
    const { stdout } = await mode('--json')
    const status = JSON.parse(stdout) as ModeStatusView
    assert.deepEqual(status.switch, inflight)
    assert.equal(status.last?.reason, 'node-1 left during compare')
  })

  it('set: exits with 0 when the cluster has switched', async () => {
    control.modeAnswer = { isAccepted: true, isChange: true, epoch: 4 }
    control.statuses = [idle({ ...abortedSwitch, epoch: 3 }), running, running, idle(switched, 'etcd')]
    const { code, stdout } = await mode('set', 'etcd')
    assert.equal(code, 0)
    assert.equal(stdout, 'gossip → etcd switched after 2.5 s, 1970-01-01 00:00:03 UTC\n')
    assert.deepEqual(control.modes, ['etcd'])
  })

  it('set: exits with 1 when the switch is aborted', async () => {
    control.modeAnswer = { isAccepted: true, isChange: true, epoch: 4 }
    control.statuses = [running, idle(abortedSwitch)]
    const { code, stdout } = await mode('set', 'etcd', '--json')
    assert.equal(code, 1)
    assert.equal((JSON.parse(stdout) as ModeStatusView).last?.outcome, 'aborted')
  })

  it('set: returns immediately if the cluster is already in that mode', async () => {
    control.modeAnswer = { isAccepted: true, isChange: false, epoch: 1 }
    const { code, stdout } = await mode('set', 'gossip')
    assert.equal(code, 0)
    assert.equal(stdout, 'the mode is already gossip\n')
  })

  it('set: exits with 1 and suggests a fix when the switch is refused', async () => {
    control.modeAnswer = { isAccepted: false, refusal: 'quota', detail: '9 bytes too many' }
    const { code, stdout, stderr } = await mode('set', 'etcd')
    assert.equal(code, 1)
    assert.equal(stdout, '')
    assert.match(stderr, /MODE_REFUSED: 9 bytes too many; raise the quota of the coordination store/)
  })

  it('set: needs --force for etcd beyond the size limit, but not for gossip or beyond the rate guidelines', async () => {
    control.modeAnswer = { isAccepted: true, isChange: false, epoch: 1 }
    control.etcdLoad = { ...control.etcdLoad, writesPerSecond: 1001 }
    assert.equal((await mode('set', 'etcd')).code, 0)
    control.etcdLoad = { ...control.etcdLoad, historyBytes: 68 * 2 ** 20 }
    const { code, stderr } = await mode('set', 'etcd')
    assert.deepEqual([code, control.modes], [1, ['etcd']])
    assert.match(stderr, /MODE_REFUSED: etcd would grow to about 71 MiB, and the limit is 70 MiB.*--force/)
    assert.match((await mode('set', 'etcd', '--dry-run')).stdout, /would be refused: etcd would grow/)
    assert.equal((await mode('set', 'etcd', '--force')).code, 0)
    control.statuses = [idle(switched, 'etcd')]
    for (const to of ['etcd', 'gossip']) assert.equal((await mode('set', to)).code, 0)
  })

  it('set: follows a forced switch in progress without --force', async () => {
    control.etcdLoad = { ...control.etcdLoad, historyBytes: 2 ** 30 }
    control.modeAnswer = { isAccepted: true, isChange: true, epoch: 4 }
    control.statuses = [running, running, idle(switched, 'etcd')]
    assert.equal((await mode('set', 'etcd')).code, 0)
  })

  it('status shows the mode, the current switch and the last one', async () => {
    control.statuses = [{ ...running, last: abortedSwitch }]
    const { stdout } = await runCli(['status', '--admin', server.url])
    assert.match(
      stdout,
      /^subscription mode gossip\nswitching gossip → etcd, compare.*\nlast switch: .*aborted.*node-1 left/m,
    )
  })

  describe('set --dry-run', () => {
    const dryRun = (to = 'etcd') => mode('set', to, '--dry-run')

    afterEach(() => assert.deepEqual(control.modes, []))

    it('adds the subscriptions and their history to the size of etcd, unless it already has them', async () => {
      const { code, stdout } = await dryRun()
      assert.equal(code, 0)
      assert.match(stdout, /size +11.0 MiB +70.0 MiB\n[^]*etcd mode fits\n$/)
      control.statuses = [idle(switched, 'etcd')]
      assert.match((await dryRun()).stdout, /already etcd[^]*size +10.0 MiB/)
    })

    for (const [figure, load] of [
      ['size', { historyBytes: 78 * 2 ** 20 }],
      ['writes per second', { writesPerSecond: 1001 }],
      ['watch events per second', { members: 320, logWritesPerSecond: 100 }],
    ] as const)
      it(`exits with 1 for etcd, but not for gossip, beyond the limit of ${figure}`, async () => {
        control.etcdLoad = { ...control.etcdLoad, ...load }
        const { code, stdout } = await dryRun()
        assert.equal(code, 1)
        assert.match(stdout, new RegExp(`${figure} .*exceeded[^]*does not fit`))
        assert.equal((await dryRun('gossip')).code, 0)
      })

    it('reports that the switch would be refused', async () => {
      const refusal = {
        isAccepted: false,
        refusal: 'busy',
        detail: 'a switch to etcd is in progress',
      } as const
      control.switchCheck = { ...control.switchCheck, refusal }
      const { code, stdout } = await dryRun('gossip')
      assert.equal(code, 1)
      assert.match(stdout, /would be refused: a switch to etcd is in progress/)
    })

    it('gives no verdict if etcd hides its size', async () => {
      const store = { ...control.switchCheck.store, quotaBytes: undefined, quotaSource: 'hidden' } as const
      control.switchCheck = { store, refusal: undefined }
      const { code, stdout } = await mode('set', 'etcd', '--dry-run', '--json')
      const { fits, complete, inUseBytes } = JSON.parse(stdout) as ModeEstimateView
      assert.deepEqual([code, fits, complete, inUseBytes], [1, null, false, null])
    })

    it('refuses a misspelt or misplaced flag', async () => {
      for (const args of [['set', 'etcd', '--dryRun'], ['set', 'etcd', '--dry-run=maybe'], ['--dry-run']])
        assert.equal((await mode(...args)).code, 2)
    })
  })

  it('exits with 2 on invalid arguments', async () => {
    for (const args of [['set'], ['set', 'pigeon'], ['get', 'etcd'], ['drop']]) {
      const { code, stderr } = await mode(...args)
      assert.equal(code, 2)
      assert.match(stderr, /expected "mode get", "mode set gossip" or "mode set etcd"/)
    }
  })

  it('POST /api/v1/mode: rejects an unknown mode with 400', async () => {
    const response = await fetch(`${server.url}/api/v1/mode`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: '{"mode":"pigeon"}',
    })
    assert.equal(response.status, 400)
    assert.deepEqual(control.modes, [])
  })
})
