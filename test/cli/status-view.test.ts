import assert from 'node:assert/strict'
import type { NodeStatusView } from '../../src/schemas/admin/status.ts'
import { renderStatus } from '../../cli/views/status-view.ts'

describe('the output of grapevine status', () => {
  it('uses the singular for a count of one, and the plural otherwise', () => {
    const render = (n: number): string => {
      const local = { connections: n, sessions: n, queued: n, subscriptions: n, filters: n }
      const cluster = { nodeId: 'a', local, members: [], offline: [], events: [] }
      return renderStatus({ ready: true, checks: [], cluster } as unknown as NodeStatusView, 0)
    }
    assert.match(render(1), /^a: 1 client connected, 1 session with 1 message, 1 subscription, 1 filter$/m)
    assert.match(
      render(0),
      /^a: 0 clients connected, 0 sessions with 0 messages, 0 subscriptions, 0 filters$/m,
    )
  })

  it('replaces a wildcard admin address with the only address that the member advertises', () => {
    const render = (adminUrls: string[]): string => {
      const member = { nodeId: 'a', state: 'ready', startedAtMs: 0, version: '', mqttAddress: '' }
      const members = [{ ...member, adminUrl: 'https://0.0.0.0:8080', adminUrls }]
      const local = { connections: 0, sessions: 0, queued: 0, subscriptions: 0, filters: 0 }
      const cluster = { nodeId: 'a', local, members, offline: [], events: [] }
      return renderStatus({ ready: true, checks: [], cluster } as unknown as NodeStatusView, 0)
    }
    assert.match(render(['https://a.example:8080']), /a\.example:8080$/m)
    assert.match(render(['https://127.0.0.1:8080', 'https://192.0.2.1:8080']), /0\.0\.0\.0:8080$/m)
  })
})
