import { connectMany } from './connect-many.ts'
import type { LoadTarget } from './flow-spec.ts'
import type { BrokerFault } from './load-connection.ts'
import { type LoadConnection } from './load-connection.ts'

export interface IdleClientsSpec {
  clients: number
  /** Group name used in the client ids and topics, so that each group of clients gets its own sessions. */
  crowd: string
  cleanSession: boolean
}

/** Clients that connect, subscribe to one topic each and then stay idle. */
export class IdleClients {
  #connections: LoadConnection[] = []
  #fault: BrokerFault | undefined

  /** Resolves when every client has received its SUBACK. Throws `BrokerFault`. */
  async open(spec: IdleClientsSpec, target: LoadTarget): Promise<void> {
    this.#connections = await connectMany(
      spec.clients,
      index => ({
        ...target,
        clientId: `bench-${spec.crowd}-${index}`,
        cleanSession: spec.cleanSession,
        payloadBytes: 0,
        onFault: fault => {
          this.#fault ??= fault
        },
      }),
      async (connection, index) => connection.subscribe(`bench/${spec.crowd}/${index}`, 0),
    )
  }

  /** Closes the clients. Throws `BrokerFault` if the broker closed a connection earlier. */
  async close(): Promise<void> {
    await Promise.all(this.#connections.map(async connection => connection.close()))
    this.#connections = []
    if (this.#fault !== undefined) throw this.#fault
  }
}
