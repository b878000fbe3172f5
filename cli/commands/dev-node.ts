import type { CommandModule } from 'yargs'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import { firstClientWorker } from '../../src/config/worker-count.ts'
import type { NodeComponents } from '../../src/node/wiring/node-components.ts'
import { connectHostedCoordination } from '../../src/node/wiring/hosted-coordination.ts'
import { createLogger } from '../../src/observability/logger.ts'
import type { FormerWorkersUpdate, FromNodeProcess, ToNodeProcess } from '../../src/workers/node-protocol.ts'
import { hasWorkers } from '../../src/workers/former-workers.ts'
import { ParentSockets } from '../../src/workers/parent-sockets.ts'
import { runNode, type NodeEvents } from '../run-node.ts'
import { nextParentMessage } from '../process-handlers.ts'
import { setExitCode } from '../io.ts'

/**
 * Internal command: runs a `dev` node or a worker as a child process. The child receives its configuration from the
 * parent over IPC, and exits when the parent does.
 */
export const devNodeCommand: CommandModule = {
  command: 'dev-node',
  describe: false,
  handler: async () => {
    const order = (await nextParentMessage()) as ToNodeProcess | undefined
    if (order === undefined) return
    const { config, workers, coordinationSocket, configOrigin } = order
    const logger = createLogger(config.log)
    try {
      if (workers === undefined && (await hasWorkers(config))) {
        const { runWorkers } = await import('../run-workers.ts')
        setExitCode(await runWorkers(config, { logger, coordinationSocket }, events))
      } else {
        setExitCode(await runNode(config, { logger, configOrigin, ...(await componentsOf(order)) }, events))
      }
    } catch (error) {
      setExitCode(1)
      const code = error instanceof GrapevineError ? error.code : undefined
      await sendToParent({ type: 'failed', code, message: errorMessage(error) })
    }
  },
}

function notifyParent(message: FromNodeProcess): void {
  void sendToParent(message)
}

/**
 * Resolves when the message has been sent. Errors are ignored: the `disconnect` event reports a parent that has exited.
 */
function sendToParent(message: FromNodeProcess): Promise<void> {
  return new Promise(resolve => {
    if (process.send === undefined || !process.connected) resolve()
    else process.send(message, undefined, undefined, () => resolve())
  })
}

const events: NodeEvents = {
  onListening: ({ listeners, adminUrl }) => notifyParent({ type: 'listening', listeners, adminUrl }),
  onReady: () => notifyParent({ type: 'ready' }),
  onDrained: () => notifyParent({ type: 'drained' }),
}

async function componentsOf({
  config,
  workers,
  awaitedWorkers = [],
  siblings,
  coordinationSocket,
}: ToNodeProcess): Promise<NodeComponents> {
  process.on('message', (message: Partial<FormerWorkersUpdate>) => {
    awaitedWorkers = message.awaitedWorkers ?? awaitedWorkers
  })
  const store = coordinationSocket ? await connectHostedCoordination(coordinationSocket) : undefined
  const index = workers?.indexOf(config.node.id) ?? 0
  return {
    ...(workers && {
      worker: {
        workers,
        awaitedWorkers: () => awaitedWorkers,
        sockets: new ParentSockets(index, index < firstClientWorker(config), notifyParent),
        onConfigReloaded: reloaded => notifyParent({ type: 'config-reloaded', config: reloaded }),
      },
    }),
    ...(store && { coordinationStore: store }),
    ...(siblings && { siblings }),
  }
}
