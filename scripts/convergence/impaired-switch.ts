import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { median } from '../../bench/report/statistics.ts'
import type { EnterHost, NetworkLab } from '../../test/support/network-lab.ts'

const TAPS = ['enter', 'leave']

export interface Impairment {
  /** One-way delay. */
  readonly latencyMs: number
  /** Fraction of packets dropped, in each direction. */
  readonly loss: number
}

/** The measured effect of an impairment. */
export interface NetworkReading {
  /** Median round-trip time. */
  readonly rttMs: number
  /** Fraction of packets dropped. */
  readonly loss: number
  readonly retransmissions: number
}

/**
 * Runs `task` while the lab's switch drops and delays packets, with nftables and wirefilter because some kernels lack netem. A drop on the
 * sending host would be reported to its TCP stack, which would then not wait for a retransmission timeout.
 */
export async function whileImpaired(
  lab: NetworkLab,
  directory: string,
  impairment: Impairment,
  task: () => Promise<void>,
): Promise<NetworkReading> {
  const onSwitch = lab.enterSwitch()
  // With segmentation offload, one drop would lose many segments.
  for (const { host } of lab.ports) run(lab.enter(host), 'ip link set eth0 gso_max_segs 1')
  for (const tap of TAPS) {
    run(onSwitch, 'ip -batch -', `tuntap add ${tap} mode tap\nlink set ${tap} up\n`)
    // wirefilter splits its argument at the first colon, so each URL has to be in a file.
    writeFileSync(join(directory, tap), `tap://${tap}\n`)
  }
  const [program, ...args] = [
    ...onSwitch,
    'wirefilter',
    '-v',
    TAPS.join(':'),
    '-d',
    String(impairment.latencyMs),
  ]
  const delayLine = spawn(program, args, { cwd: directory })
  const exited = once(delayLine, 'exit')
  try {
    const before = retransmissions(lab)
    run(onSwitch, 'nft -f -', ruleset(lab, impairment))
    await task()
    const packets = (counter: string): number =>
      Number(/packets (\d+)/.exec(run(onSwitch, `nft list counter netdev lab ${counter}`))?.[1])
    return {
      rttMs: rttMs(lab),
      loss: packets('dropped') / packets('seen'),
      retransmissions: retransmissions(lab) - before,
    }
  } finally {
    delayLine.kill('SIGKILL')
    await exited
    run(onSwitch, 'nft flush ruleset')
    for (const tap of TAPS) run(onSwitch, `ip link del ${tap}`)
  }
}

/** Delayed packets bypass the bridge: they pass through wirefilter from the device `enter` to `leave`, and then to their host's port. */
function ruleset(lab: NetworkLab, { latencyMs, loss }: Impairment): string {
  return `table netdev lab {
    counter seen {}
    counter dropped {}
    chain from_hosts {
      type filter hook ingress devices = { ${lab.ports.map(({ device }) => device).join(', ')} } priority 0
      meta protocol != ip accept
      counter name seen
      numgen random mod 10000 < ${Math.round(loss * 10_000)} counter name dropped drop
      ${latencyMs > 0 ? 'fwd to enter' : ''}
    }
    chain delayed {
      type filter hook ingress device leave priority 0
      ${lab.ports.map(({ host, device }) => `ip daddr ${lab.address(host)} fwd to ${device}`).join('\n')}
    }
  }\n`
}

function retransmissions(lab: NetworkLab): number {
  const counts = lab.ports.map(({ host }) =>
    /TcpRetransSegs +(\d+)/.exec(run(lab.enter(host), 'nstat -asz TcpRetransSegs')),
  )
  return counts.reduce((sum, match) => sum + Number(match?.[1]), 0)
}

/** Times refused connections between two hosts. The kernel's own estimate would include delayed acknowledgements. */
function rttMs(lab: NetworkLab): number {
  const [from = '', to = ''] = lab.ports.map(({ host }) => host)
  const script = `for (let i = 0; i < 21; i++) {
    const startMs = performance.now()
    await events.once(net.connect(9, '${lab.address(to)}'), 'error')
    console.log(String(performance.now() - startMs))
  }`
  const output = run([...lab.enter(from), process.execPath, '-e', script], '--input-type=module')
  return median(output.trim().split('\n').map(Number))
}

function run([program = '', ...args]: EnterHost, command: string, input = ''): string {
  return execFileSync(program, [...args, ...command.split(' ')], { input, encoding: 'utf8' })
}
