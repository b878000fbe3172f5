import assert from 'node:assert/strict'
import type { ConnectRequest } from '../../src/mqtt/connection/connect-request.ts'
import { reason } from '../../src/mqtt/reason-codes.ts'
import { enterNamespace } from '../../src/mqtt/tenants/tenant-connect.ts'

function refusalOf(username: string, isLink: boolean): number | undefined {
  const result = enterNamespace({ clientId: 'c', connection: { username } } as ConnectRequest, isLink)
  return 'reasonCode' in result ? result.reasonCode : undefined
}

describe('enterNamespace', () => {
  it('refuses a cluster link from a tenant’s user, because a link is not confined to a namespace', () => {
    assert.equal(refusalOf('acme:alice', true), reason.notAuthorized)
    assert.equal(refusalOf('acme:alice', false), undefined)
    assert.equal(refusalOf('alice', true), undefined)
  })
})
