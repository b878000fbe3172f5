import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

const run = promisify(execFile)

/** Command-line prefix that runs a process on one host of a lab. */
export type EnterHost = readonly string[]

/**
 * Hosts on a private switch, built from network namespaces. A test can cut their links in one or both directions.
 *
 * The network is isolated, so processes inside are reached through Unix sockets (see `lab-proxy.ts`). Requires root and
 * iproute2; `unavailableReason` checks whether namespaces can be created.
 */
export class NetworkLab {
  readonly #prefix: string
  readonly #hosts = new Map<string, string>()

  private constructor(prefix: string) {
    this.#prefix = prefix
  }

  /** Returns the reason why labs cannot be created here, or undefined if they can. */
  static async unavailableReason(): Promise<string | undefined> {
    const name = `gvprobe${process.pid}`
    try {
      await run('ip', ['netns', 'add', name])
      await run('ip', ['netns', 'del', name])
      return undefined
    } catch (error) {
      return `network namespaces cannot be made here (they need root and iproute2): ${String(error).split('\n')[0]}`
    }
  }

  static async create(hosts: readonly string[]): Promise<NetworkLab> {
    const lab = new NetworkLab(
      `gv${process.pid.toString(36)}${Math.floor(Math.random() * 1296).toString(36)}`,
    )
    try {
      await lab.#build(hosts)
      return lab
    } catch (error) {
      await lab.close()
      throw error
    }
  }

  /** Returns the host's address inside the lab. */
  address(host: string): string {
    const address = this.#hosts.get(host)
    if (address === undefined) throw new Error(`the lab has no host ${host}`)
    return address
  }

  enter(host: string): EnterHost {
    this.address(host)
    return ['ip', 'netns', 'exec', this.#namespace(host)]
  }

  /** Like `enter`, which hides the control groups by mounting /sys again. With this prefix, a process can read its memory limit. */
  enterKeepingMounts(host: string): EnterHost {
    return ['nsenter', `--net=/run/netns/${this.#namespace(host)}`]
  }

  /** Command-line prefix that runs a process on the switch. */
  enterSwitch(): EnterHost {
    return ['ip', 'netns', 'exec', this.#namespace('hub')]
  }

  /** Every host, with the switch's network device that leads to it. */
  get ports(): readonly { readonly host: string; readonly device: string }[] {
    return [...this.#hosts.keys()].map((host, index) => ({ host, device: `p${index}` }))
  }

  /** Silently drops all packets from `from` to `to`. */
  async cutOneWay(from: string, to: string): Promise<void> {
    // A permanent neighbour entry sends the packets to an unused MAC address.
    const nobody = '02:00:00:00:00:01'
    const entry = [this.address(to), 'lladdr', nobody, 'dev', 'eth0', 'nud', 'permanent']
    await this.#in(from, ['ip', 'neigh', 'replace', ...entry])
  }

  async cut(a: string, b: string): Promise<void> {
    await this.cutOneWay(a, b)
    await this.cutOneWay(b, a)
  }

  /** Limits the host's outgoing bandwidth; undefined removes the limit. */
  async slow(host: string, kilobitsPerSecond: number | undefined): Promise<void> {
    const change =
      kilobitsPerSecond === undefined
        ? ['del', 'dev', 'eth0', 'root']
        : [
            'replace',
            'dev',
            'eth0',
            'root',
            'tbf',
            'rate',
            `${kilobitsPerSecond}kbit`,
            'burst',
            '16kb',
            'limit',
            '256kb',
          ]
    await this.#in(host, ['tc', 'qdisc', ...change])
  }

  /** Restores both directions between the two hosts. */
  async heal(a: string, b: string): Promise<void> {
    await this.#in(a, ['ip', 'neigh', 'flush', 'to', this.address(b), 'dev', 'eth0', 'nud', 'permanent'])
    await this.#in(b, ['ip', 'neigh', 'flush', 'to', this.address(a), 'dev', 'eth0', 'nud', 'permanent'])
  }

  async close(): Promise<void> {
    for (const host of ['hub', ...this.#hosts.keys()]) {
      await run('ip', ['netns', 'del', this.#namespace(host)]).catch(() => {
        // The namespace was never created, or is already removed.
      })
    }
  }

  async #build(hosts: readonly string[]): Promise<void> {
    const hub = this.#namespace('hub')
    await run('ip', ['netns', 'add', hub])
    await this.#in('hub', ['ip', 'link', 'add', 'switch', 'type', 'bridge'])
    await this.#in('hub', ['ip', 'link', 'set', 'switch', 'up'])
    for (const [index, host] of hosts.entries()) {
      const address = `10.77.0.${index + 1}`
      this.#hosts.set(host, address)
      const namespace = this.#namespace(host)
      await run('ip', ['netns', 'add', namespace])
      await this.#in('hub', [
        'ip',
        'link',
        'add',
        `p${index}`,
        'type',
        'veth',
        'peer',
        'eth0',
        'netns',
        namespace,
      ])
      await this.#in('hub', ['ip', 'link', 'set', `p${index}`, 'master', 'switch', 'up'])
      await this.#in(host, ['ip', 'addr', 'add', `${address}/24`, 'dev', 'eth0'])
      await this.#in(host, ['ip', 'link', 'set', 'eth0', 'up'])
      await this.#in(host, ['ip', 'link', 'set', 'lo', 'up'])
    }
  }

  #namespace(host: string): string {
    return `${this.#prefix}-${host}`
  }

  async #in(host: string, command: readonly string[]): Promise<void> {
    await run('ip', ['netns', 'exec', this.#namespace(host), ...command])
  }
}
