import { createServer, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'

export interface ServedRequest {
  readonly method: string | undefined
  readonly url: string | undefined
  readonly headers: NodeJS.Dict<string | string[]>
  readonly json: unknown
  readonly text: string
}

interface ServedAnswer {
  readonly status?: number
  readonly type?: string
  readonly location?: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: string
}

/** A loopback HTTP server that records requests and responds as the test specifies, or never. */
export class AnsweringServer {
  readonly requests: ServedRequest[] = []
  /** Returns the response to a request, or undefined to send none. The status defaults to 200 and the content type to JSON. */
  answer: (request: ServedRequest) => ServedAnswer | undefined
  /** Connections accepted so far. */
  connectionCount = 0
  readonly #server: Server
  readonly #connections = new Set<Socket>()
  readonly #held: ServerResponse[] = []
  #wake = (): void => {}

  private constructor(answer: AnsweringServer['answer']) {
    this.answer = answer
    this.#server = createServer((request, response) => {
      const chunks: Buffer[] = []
      request.on('data', (chunk: Buffer) => chunks.push(chunk))
      request.on('end', () => {
        const { method, url, headers } = request
        const text = Buffer.concat(chunks).toString()
        const isForm = /urlencoded/i.test(headers['content-type'] ?? '')
        const json = text === '' || isForm ? undefined : (JSON.parse(text) as unknown)
        const served = { method, url, headers, json, text }
        this.requests.push(served)
        this.#wake()
        const answered = this.answer(served)
        if (answered === undefined) this.#held.push(response)
        else respond(response, answered)
      })
    })
    this.#server.on('connection', socket => {
      this.connectionCount++
      this.#connections.add(socket)
      socket.on('close', () => this.#connections.delete(socket))
    })
  }

  static async start(answer: AnsweringServer['answer']): Promise<AnsweringServer> {
    const server = new AnsweringServer(answer)
    await server.listen(0)
    return server
  }

  /** Starts listening on the port, also after `stop`. */
  listen(port: number): Promise<void> {
    return new Promise(resolve => this.#server.listen(port, '127.0.0.1', resolve))
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/auth`
  }

  /** Resolves once `count` requests have arrived. */
  async untilRequests(count: number): Promise<void> {
    while (this.requests.length < count) await new Promise<void>(resolve => (this.#wake = resolve))
  }

  /** Responds to the requests for which `answer` returned undefined. */
  answerHeld(answer: ServedAnswer): void {
    for (const response of this.#held.splice(0)) respond(response, answer)
  }

  async stop(): Promise<void> {
    for (const socket of this.#connections) socket.destroy()
    await new Promise(resolve => this.#server.close(resolve))
  }
}

function respond(response: ServerResponse, answer: ServedAnswer): void {
  const { status = 200, type = 'application/json', location, headers, body } = answer
  response.writeHead(status, {
    'content-type': type,
    ...headers,
    ...(location !== undefined && { location }),
  })
  response.end(body)
}

export function json(value: unknown): ServedAnswer {
  return { body: JSON.stringify(value) }
}
