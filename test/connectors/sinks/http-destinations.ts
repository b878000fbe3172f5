import type { Destinations } from '../../contract/destination-contract.ts'
import { AnsweringServer } from '../../support/answering-server.ts'
import { FaultProxy } from '../../support/fault-proxy.ts'

export interface HttpDestinations extends Destinations {
  readonly server: AnsweringServer
  /** Returns false to answer a batch of this size with 429. */
  admits: (count: number) => boolean
}

/** A receiver that answers 500 to a batch with the payload `poison`. */
export async function startHttpDestinations(): Promise<HttpDestinations> {
  const stored: string[] = []
  const server = await AnsweringServer.start(({ json }) => {
    const payloads = (json as { messages: { payload: string }[] }).messages.map(({ payload }) => payload)
    if (!destinations.admits(payloads.length)) return { status: 429 }
    if (payloads.includes('poison')) return { status: 500 }
    stored.push(...payloads)
    return { status: 204 }
  })
  const proxy = await FaultProxy.start(Number(new URL(server.url).port))
  const destinations: HttpDestinations = {
    server,
    window: 1000,
    admits: () => true,
    refusedMessage: name => ({ topic: `${name}/0`, payload: 'poison' }),
    create: name =>
      Promise.resolve({
        proxy,
        keys: { type: 'http', filters: [`${name}/#`], url: `http://127.0.0.1:${proxy.port}/` },
        stored: () => Promise.resolve(stored.filter(payload => payload.startsWith(`${name}-`))),
      }),
    async close() {
      await Promise.all([proxy.close(), server.stop()])
    },
  }
  return destinations
}
