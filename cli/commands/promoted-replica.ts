import { EventEmitter, on } from 'node:events'
import type {
  PromoteMessage,
  ToPromotionProcess,
} from '../../src/node/wiring/promotion/promotion-processes.ts'
import { LogLevel } from '../../src/observability/log-level.ts'
import { createLogger, logLevelOf } from '../../src/observability/logger.ts'
import { untilStopped } from '../process-handlers.ts'

/** Internal command, which the launcher calls directly: runs one promoted replica as a child process of its replica host. */
export async function main(): Promise<void> {
  if (!process.connected) return
  process.stderr.on('error', () => undefined)
  process.stdout.on('error', () => undefined)
  // If the host process crashes, exit at once, so that the restarted host can reopen the replica's store.
  process.on('disconnect', () => process.exit(1))
  const ordered = Promise.withResolvers<PromoteMessage>()
  const suspicions = new EventEmitter()
  const suspected = on(suspicions, 'suspect')
  const nextSuspicion = async (): Promise<PromoteMessage> =>
    (await suspected.next()).value?.[0] as PromoteMessage
  const stopped = Promise.withResolvers<void>()
  const hostLevel = new LogLevel('info')
  process.on('message', (message: ToPromotionProcess) => {
    if (message.type === 'promote') ordered.resolve(message)
    else if (message.type === 'suspect') suspicions.emit('suspect', message)
    else if (message.type === 'log-level') hostLevel.set(message.level)
    else stopped.resolve()
  })
  const { servePromotion } = await import('../../src/node/wiring/promotion/serve-promotion.ts')
  const { tuneProcess } = await import('../../src/node/wiring/tune-process.ts')
  tuneProcess()
  const order = await Promise.race([ordered.promise, nextSuspicion()])
  const logger = createLogger(order.config.log).child({ node: order.config.node.id })
  hostLevel.watch(level => logLevelOf(logger)?.set(level))
  // A promoted replica has nothing to reload on SIGHUP.
  const signalled = untilStopped(logger, () => undefined)
  await servePromotion(order, logger, {
    send: message => new Promise(resolve => process.send?.(message, undefined, undefined, () => resolve())),
    childPid: process.pid,
    promotion: ordered.promise,
    nextSuspicion,
    stopRequest: Promise.race([stopped.promise, signalled]),
  })
  // Exit explicitly, since a library may have left handles open.
  process.exit(0)
}
