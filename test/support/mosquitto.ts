import { spawn, type ChildProcess } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt from 'mqtt'
import { freePorts } from '../../bench/peers/free-ports.ts'

/** A private Mosquitto on a free loopback port, with its state on disk. */
export class Mosquitto {
  readonly port: number
  readonly #directory: string
  #process: ChildProcess | undefined

  private constructor(port: number, directory: string) {
    this.port = port
    this.#directory = directory
  }

  /** Starts Mosquitto with `lines` added to its configuration. Resolves when it accepts connections. */
  static async start(lines: readonly string[]): Promise<Mosquitto> {
    const [port = 0] = await freePorts(1)
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-mosquitto-'))
    const broker = new Mosquitto(port, directory)
    const own = [`listener ${port} 127.0.0.1`, 'allow_anonymous true', 'user root', 'persistence true']
    const file = [...own, `persistence_location ${directory}/`, ...lines]
    await writeFile(join(directory, 'mosquitto.conf'), file.join('\n') + '\n')
    process.once('exit', broker.#killAtExit)
    await broker.restart()
    return broker
  }

  /** Starts the server, or restarts it on its existing data after `stop` or `kill`. */
  async restart(): Promise<void> {
    const started = spawn('mosquitto', ['-c', join(this.#directory, 'mosquitto.conf')], {
      stdio: 'ignore',
      env: { ...process.env, PATH: `${process.env['PATH'] ?? ''}:/usr/sbin` },
    })
    this.#process = started
    const failure = new Promise<never>((_resolve, reject) => {
      started.once('error', reject)
      started.once('exit', code => reject(new Error(`mosquitto exited with code ${code}`)))
    })
    const client = mqtt.connect(`mqtt://127.0.0.1:${this.port}`, { reconnectPeriod: 50 })
    client.on('error', () => {
      // The server is not listening yet; the client retries.
    })
    const connected = new Promise(resolve => client.once('connect', resolve))
    try {
      await Promise.race([connected, failure])
    } finally {
      await client.endAsync(true)
    }
    failure.catch(() => {
      // Once the server has started, its exit is not an error.
    })
  }

  /** Stops the server cleanly, which saves its state. */
  stop(): Promise<void> {
    return this.#end('SIGTERM')
  }

  kill(): Promise<void> {
    return this.#end('SIGKILL')
  }

  async close(): Promise<void> {
    process.off('exit', this.#killAtExit)
    await this.kill()
    await rm(this.#directory, { recursive: true, force: true })
  }

  readonly #killAtExit = (): void => void this.#process?.kill('SIGKILL')

  async #end(signal: NodeJS.Signals): Promise<void> {
    const ending = this.#process
    this.#process = undefined
    if (ending === undefined || ending.exitCode !== null || ending.signalCode !== null) return
    await new Promise(resolve => {
      ending.once('exit', resolve)
      ending.kill(signal)
    })
  }
}
