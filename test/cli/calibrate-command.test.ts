import assert from 'node:assert/strict'
import { runCli, spawnCli } from './run-cli.ts'

describe('grapevine sim calibrate', () => {
  it('suggests installing or skipping etcd when it is missing', async () => {
    const { code, stdout, stderr } = await spawnCli(['sim', 'calibrate'], { PATH: '/nonexistent' })
    assert.equal(code, 1)
    assert.equal(stdout, '')
    assert.match(
      stderr,
      /ETCD_NOT_FOUND: .* install etcd; on Debian or Ubuntu: apt-get install etcd-server; .*--skip etcd/,
    )
  })

  it('rejects --repeat 0', async () => {
    const { code, stderr } = await runCli(['sim', 'calibrate', '--repeat', '0'])
    assert.equal(code, 2)
    assert.match(stderr, /repeat: expected a whole number from 1 to 100, got 0/)
  })

  it('rejects an unknown calibration part in --only, and --only combined with --skip', async () => {
    const { code, stderr } = await runCli(['sim', 'calibrate', '--only', 'gossip,rumour'])
    assert.equal(code, 2)
    assert.match(stderr, /only: unknown part "rumour"; the parts are gossip, structures, /)
    const both = await runCli(['sim', 'calibrate', '--only', 'gossip', '--skip', 'etcd'])
    assert.equal(both.code, 2)
  })

  it('rejects a value of --skip other than etcd', async () => {
    const { code, stderr } = await runCli(['sim', 'calibrate', '--skip', 'gossip'])
    assert.equal(code, 2)
    assert.match(stderr, /skip/)
  })
})
