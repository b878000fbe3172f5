import assert from 'node:assert/strict'
import type { TracePageView, TraceSpanView, TraceStartedView } from '../../src/schemas/admin/traces.ts'
import { adminFetch } from './admin-fetch.ts'
import { eventually } from './polling.ts'

/** A trace that was started through a node's admin API. */
export class RunningTrace {
  readonly #url: string
  readonly #headers: Readonly<Record<string, string>>

  private constructor(url: string, headers: Readonly<Record<string, string>>) {
    this.#url = url
    this.#headers = headers
  }

  static async start(adminUrl: string | undefined, request: object, token?: string): Promise<RunningTrace> {
    const url = `${adminUrl ?? ''}/api/v1/traces`
    const headers: Record<string, string> = token === undefined ? {} : { authorization: `Bearer ${token}` }
    const response = await adminFetch(url, {
      method: 'POST',
      headers: { ...headers, 'content-type': 'application/json' },
      body: JSON.stringify({ seconds: 600, ...request }),
    })
    const text = await response.text()
    assert.equal(response.status, 201, text)
    return new RunningTrace(`${url}/${(JSON.parse(text) as TraceStartedView).name}`, headers)
  }

  async read(): Promise<TracePageView> {
    return (await (await adminFetch(this.#url, { headers: this.#headers })).json()) as TracePageView
  }

  /** Waits until the trace has exactly these outcomes, in the form of `outcomesOf` and in any order. Returns its spans. */
  shows(...expected: string[]): Promise<TraceSpanView[]> {
    return eventually(async () => {
      const { spans } = await this.read()
      assert.deepEqual(spans.flatMap(outcomesOf).sort(), expected.toSorted())
      return spans
    })
  }

  async stop(): Promise<void> {
    await adminFetch(this.#url, { method: 'DELETE', headers: this.#headers })
  }
}

/** Returns `RECIPIENT OUTCOME [REASON]` for a delivery, and `stopped REASON: DETAIL` for a message that was not routed. */
function outcomesOf({ name, attributes, events }: TraceSpanView): string[] {
  const recipient = attributes['grapevine.recipient'] ?? `queue:${attributes['grapevine.queue']}`
  if (name === 'deliver')
    return [
      [recipient, attributes['grapevine.outcome'], attributes['grapevine.reason'] ?? []].flat().join(' '),
    ]
  return events
    .filter(event => event.name === 'stopped')
    .map(event => `stopped ${event.attributes['reason']}: ${event.attributes['detail']}`)
}
