import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { ServerProcess } from '../../bench/peers/server-process.ts'

/** A private InfluxDB 1.x on free loopback ports, with the database `iot`. */
export class InfluxServer {
  readonly url: string
  readonly #directory: string
  readonly #process: ServerProcess

  private constructor(port: number, directory: string) {
    this.url = `http://127.0.0.1:${port}`
    this.#directory = directory
    this.#process = new ServerProcess(['influxd', '-config', join(directory, 'influxdb.conf')], {
      isReady: () => this.query('CREATE DATABASE iot').then(() => true),
      killSignal: 'SIGKILL',
    })
  }

  static async start(): Promise<InfluxServer> {
    const [port = 0, backupPort = 0] = await freePorts(2)
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-influx-'))
    // Debian's build and InfluxData's have different keys for usage reporting.
    const config = `
      reporting-enabled = false
      reporting-disabled = true
      bind-address = "127.0.0.1:${backupPort}"
      [meta]
      dir = "${directory}/meta"
      [data]
      dir = "${directory}/data"
      wal-dir = "${directory}/wal"
      [monitor]
      store-enabled = false
      [http]
      bind-address = "127.0.0.1:${port}"`
    await writeFile(join(directory, 'influxdb.conf'), config)
    const server = new InfluxServer(port, directory)
    await server.#process.start()
    return server
  }

  /** Returns the rows, each beginning with its time in nanoseconds. Numbers are returned as text, with all their digits. */
  async query(q: string): Promise<unknown[][]> {
    const body = new URLSearchParams({ db: 'iot', epoch: 'ns', q })
    const text = await (await fetch(`${this.url}/query`, { method: 'POST', body })).text()
    const { results } = JSON.parse(text, (_name, value: unknown, context?: { source: string }) =>
      typeof value === 'number' ? context?.source : value,
    ) as { results?: [{ error?: string; series?: { values: unknown[][] }[] }] }
    if (results === undefined || results[0].error !== undefined) throw new Error(text)
    return results[0].series?.flatMap(({ values }) => values) ?? []
  }

  async close(): Promise<void> {
    await this.#process.kill()
    await rm(this.#directory, { recursive: true, force: true })
  }
}
