import assert from 'node:assert/strict'
import type { ConnectionHistory } from './lab-client.ts'
import {
  openConnections,
  ownershipViolations,
  type OwnerSighting,
  tokenViolations,
} from './ownership-checker.ts'

function history(where: string, from: number, sent: number[], to?: number): ConnectionHistory {
  return {
    clientId: 'c',
    where,
    establishedAtMs: from,
    closedAtMs: to,
    acknowledgements: sent.map(sentAtMs => ({ sentAtMs, acknowledgedAtMs: sentAtMs + 100 })),
  }
}

describe('the ownership checker', () => {
  it('reports an acknowledgement for a message sent after another node took over', () => {
    const found = ownershipViolations([history('a', 0, [5, 25]), history('b', 20, [30])])
    assert.deepEqual(found, ['c: a acknowledged 1 messages sent after b had taken over'])
  })

  it('allows a late acknowledgement for a message sent before the takeover', () => {
    assert.deepEqual(ownershipViolations([history('a', 0, [5, 19]), history('b', 20, [30])]), [])
  })

  it('lists only the connections of a client id that are still open', () => {
    assert.deepEqual(openConnections([history('a', 0, [], 9), history('b', 1, [])], 'c'), ['b'])
  })
})

describe('tokenViolations', () => {
  function sighting(nodeId: string, revision: number, askedAtMs: number, incarnation = 1): OwnerSighting {
    const token = { epoch: 1, revision }
    return { clientId: 'c', nodeId, incarnation, token, askedAtMs, answeredAtMs: askedAtMs + 10 }
  }

  it('accepts rising fencing tokens, and any order among concurrent responses', () => {
    const seen = [sighting('n0', 5, 0), sighting('n1', 7, 20), sighting('n0', 5, 25), sighting('n1', 7, 40)]
    assert.deepEqual(tokenViolations(seen), [])
  })

  it('reports a token held by two nodes, or by two incarnations of one node', () => {
    assert.equal(tokenViolations([sighting('n0', 5, 0), sighting('n1', 5, 20)]).length, 1)
    assert.equal(tokenViolations([sighting('n0', 5, 0), sighting('n0', 5, 20, 2)]).length, 1)
  })

  it('reports a token that decreased', () => {
    const violations = tokenViolations([sighting('n1', 7, 0), sighting('n0', 5, 20)])
    assert.deepEqual(violations, ['c: n0 (incarnation 1) under 1:5 came after n1 (incarnation 1) under 1:7'])
  })
})
