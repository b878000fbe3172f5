import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { watchHandshake } from '../../src/listeners/slow-handshakes.ts'
import { until } from '../support/polling.ts'
import { closed, echoes, pausedHandshake, startEcho, type EchoListener } from './native/echo-listener.ts'
import { Certificates } from './support/certificates.ts'
import { describeBothModes } from './support/socket-modes.ts'
import { describeNative, type TlsEngine } from './support/tls-engines.ts'

describeBothModes("The last slot for slow handshakes (Node's TLS)", () => slotTests('node'))
describeNative('The last slot for slow handshakes (native TLS)', () => slotTests('native'))

function slotTests(engine: TlsEngine): void {
  let certificates: Certificates
  let clock: VirtualClock
  let echo: EchoListener
  let otherSlots: (() => void)[]

  beforeEach(async () => {
    certificates = new Certificates()
    clock = new VirtualClock()
    echo = await startEcho({ ...certificates.make('server'), engine }, {}, { clock })
    otherSlots = Array.from({ length: limits.slowTlsHandshakesMax - 1 }, () =>
      watchHandshake(clock, reason => assert.fail(reason)),
    )
  })
  afterEach(async () => {
    for (const release of otherSlots) release()
    await echo.close()
    certificates.remove()
  })

  async function slowDevice(): ReturnType<typeof pausedHandshake> {
    const device = await pausedHandshake(echo.port)
    await clock.advance(limits.connectTimeoutMs)
    return device
  }

  it('stays with its holder, and excludes only other slow clients', async () => {
    const holder = await slowDevice()
    const fast = (await pausedHandshake(echo.port)).resume()
    assert.ok(await echoes(fast))
    await closed((await slowDevice()).raw)
    await until(() => echo.failures.length > 0)
    assert.ok(await echoes(holder.resume()))
    assert.ok(await echoes(fast))
    assert.deepEqual(echo.failures, [
      'tls: the handshake took over 10 s while 1024 other slow handshakes were in progress',
    ])
  })

  it('is free again when its holder finishes or disconnects', async () => {
    assert.ok(await echoes((await slowDevice()).resume()))
    await closed((await slowDevice()).raw.end())
    await until(() => echo.failures.length > 0)
    assert.ok(await echoes((await slowDevice()).resume()))
  })
}
