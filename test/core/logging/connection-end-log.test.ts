import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { ConnectionEndLog } from '../../../core/logging/connection-end-log.ts'
import { limits } from '../../../core/limits.ts'
import { MemoryLogger } from '../../listeners/support/components.ts'

describe('ConnectionEndLog', () => {
  let clock: VirtualClock
  let logger: MemoryLogger
  let ended: ConnectionEndLog
  beforeEach(() => {
    clock = new VirtualClock()
    logger = new MemoryLogger()
    ended = new ConnectionEndLog(clock, logger)
  })

  const refusedOf = (clientId: string): { clientId: string; remote: string; detail: string } => ({
    clientId,
    remote: '10.0.0.1:5000',
    detail: 'wrong password',
  })

  it('logs the client, its address and the cause', () => {
    ended.note('not-authorized', { ...refusedOf('pump'), user: 'ann' })
    assert.deepEqual(logger.lines, [
      {
        level: 'warn',
        message: 'connection ended: not authorised',
        fields: {
          event: 'client.connection-ended',
          reason: 'not-authorized',
          clientId: 'pump',
          user: 'ann',
          remote: '10.0.0.1:5000',
          detail: 'wrong password',
        },
      },
    ])
  })

  it('logs the first connections of each cause individually, and summarizes the rest with a count and a sample', async () => {
    const count = 10_000
    for (let i = 0; i < count; i++) ended.note('not-authorized', refusedOf(`c${i}`))
    assert.equal(logger.lines.length, limits.loggedLinesMax)
    ended.note('tls', refusedOf('another cause'))
    assert.equal(logger.lines.length, limits.loggedLinesMax + 1)
    await clock.advance(60_000)
    ended.summarize()
    assert.equal(logger.lines.length, limits.loggedLinesMax + 2)
    const summary = logger.lines.at(-1)
    assert.equal(summary?.message, 'more connections ended: not authorised')
    assert.equal(summary.fields['count'], count - limits.loggedLinesMax)
    assert.equal(summary.fields['clientId'], `c${count - 1}`)
    ended.note('not-authorized', refusedOf('later'))
    assert.equal(logger.lines.at(-1)?.fields['clientId'], 'later')
    assert.equal(ended.count('not-authorized'), count + 1)
  })

  it('limits the lines per client, so that one client in a reconnect loop does not hide the others', () => {
    for (let i = 0; i < 1000; i++) ended.note('not-authorized', refusedOf('stubborn'))
    ended.note('not-authorized', refusedOf('other'))
    assert.equal(logger.lines.length, limits.loggedLinesPerClientMax + 1)
    assert.equal(logger.lines.at(-1)?.fields['clientId'], 'other')
    ended.summarize(true)
    assert.equal(logger.lines.at(-1)?.fields['count'], 1000 - limits.loggedLinesPerClientMax)
  })

  it('escapes and truncates client-supplied names', () => {
    const clientId = 'a\n\u001b[2J\u202egnp\u2028\u{e0001}\ud800é😀'
    ended.note('bad-packet', { ...refusedOf(clientId), user: 'x'.repeat(10_000) })
    const { fields } = logger.lines[0] ?? {}
    assert.equal(fields?.['clientId'], String.raw`a\u{a}\u{1b}[2J\u{202e}gnp\u{2028}\u{e0001}\u{d800}é😀`)
    assert.equal(fields['user'], `${'x'.repeat(limits.loggedNameLengthMax)}…`)
  })
})
