import {
  sessionOps,
  type ReleasedView,
  type RemovedView,
  type SessionDetailsView,
  type SessionPageView,
} from '../../../src/schemas/admin/sessions.ts'
import { lossOps, type LossView } from '../../../src/schemas/admin/losses.ts'
import { subscriptionOps, type SubscribedView } from '../../../src/schemas/admin/subscriptions.ts'
import type { QoS } from '../../../core/qos.ts'
import { errorMessage, GrapevineError } from '../../../core/errors.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient, wholeNumber } from '../../admin/admin-options.ts'
import { clientOf } from '../../admin/member-clients.ts'
import { fetchListing, LISTING_OPTIONS } from '../../admin/listing.ts'
import { UsageError } from '../../errors.ts'
import {
  renderRelease,
  renderRemoval,
  renderSession,
  renderSessions,
  renderSubscribed,
} from '../../views/sessions-view.ts'
import { printableName } from '../../views/table.ts'
import { defineCommand, TEXT, toggle, type ArgumentsOf } from '../../define-command.ts'
import { printResult } from '../../io.ts'

type SessionsArguments = ArgumentsOf<typeof sessionsCommand>

const LISTING_FLAGS = ['prefix', 'connected', 'disconnected', 'limited', 'user', 'address', 'all'] as const

export const sessionsCommand = defineCommand({
  command: 'sessions [id]',
  describe: 'List sessions, or show, delete, release, subscribe or unsubscribe one session on any node',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('id', { type: 'string', describe: 'a client id; put it after -- if it begins with a dash' })
      .option('prefix', { ...TEXT, describe: 'only client ids with this prefix' })
      .option('connected', toggle('only connected clients'))
      .option('disconnected', toggle('only offline clients'))
      .option('limited', toggle('only clients that exceed a publish rate limit'))
      .option('user', { ...TEXT, describe: 'only the sessions of this user, on all nodes' })
      .option('address', {
        ...TEXT,
        describe: 'only clients connected from this IP address or network, on all nodes',
      })
      .option('all', toggle('list the sessions of all nodes'))
      .options(LISTING_OPTIONS)
      .option('delete', toggle('disconnect the client, and discard its subscriptions and messages'))
      .option(
        'release',
        toggle('let another user take over the session, with its subscriptions and messages'),
      )
      .option('subscribe', {
        ...TEXT,
        describe: 'subscribe the session to this filter; the client is not told',
      })
      .option('qos', { ...TEXT, describe: 'QoS for --subscribe: 0, 1 (default) or 2' })
      .option('unsubscribe', {
        ...TEXT,
        describe: 'remove the subscription with this filter; the client is not told',
      })
      .option('dry-run', toggle('show what --delete or --unsubscribe would remove')),
  handler: async (argv): Promise<void> => {
    const client = adminClient(argv)
    const { id } = argv
    if (argv.release) return printResult(argv, await release(client, id, argv), renderRelease)
    if (argv.subscribe !== undefined)
      return printResult(argv, await subscribe(client, id, argv.subscribe, argv), renderSubscribed)
    if (argv.qos !== undefined) throw new UsageError('--qos needs --subscribe')
    if (argv.delete || argv.unsubscribe !== undefined)
      return printResult(argv, await remove(client, id, argv), view => renderRemoval(view, argv.unsubscribe))
    if (argv['dry-run']) throw new UsageError('--dry-run needs --delete or --unsubscribe')
    if (id !== undefined) {
      const [{ details, remark }, losses] = await Promise.all([lookUp(client, id), lossesOf(client, id)])
      return printResult(argv, { ...details, losses }, (view, nowMs) => renderSession(view, remark, nowMs))
    }
    if (argv.connected && argv.disconnected) {
      throw new UsageError(
        '--connected and --disconnected are mutually exclusive; omit both to list all sessions',
      )
    }
    const page = await list(client, argv)
    printResult(argv, page, (view, nowMs) => renderSessions(view, nowMs, isClusterWide(argv)))
  },
})

function isClusterWide({ all, user, address }: SessionsArguments): boolean {
  return all || user !== undefined || address !== undefined
}

function list(client: AdminClient, argv: SessionsArguments): Promise<SessionPageView> {
  const { prefix, user, address } = argv
  const connected = argv.connected ? true : argv.disconnected ? false : undefined
  const query = {
    prefix,
    user,
    address,
    connected,
    limited: argv.limited,
    all: isClusterWide(argv),
  }
  return fetchListing(client, sessionOps.list, query, argv)
}

function subscribe(
  client: AdminClient,
  clientId: string | undefined,
  filter: string,
  argv: SessionsArguments,
): Promise<SubscribedView> {
  const other = ([...LISTING_FLAGS, 'delete', 'unsubscribe', 'dry-run'] as const).find(flag =>
    Boolean(argv[flag]),
  )
  if (other !== undefined) throw new UsageError(`--subscribe and --${other} are mutually exclusive`)
  if (clientId === undefined)
    throw new UsageError(
      "--subscribe needs a client id; example: grapevine sessions sensor-7 --subscribe 'site/#'",
    )
  const qos = argv.qos === undefined ? undefined : (wholeNumber('qos', argv.qos, 0, 2) as QoS)
  return client.call(subscriptionOps.subscribe, { clientId, filter, qos })
}

function release(
  client: AdminClient,
  clientId: string | undefined,
  argv: SessionsArguments,
): Promise<ReleasedView> {
  const others = [...LISTING_FLAGS, 'delete', 'subscribe', 'qos', 'unsubscribe', 'dry-run'] as const
  if (clientId === undefined || others.some(flag => Boolean(argv[flag])))
    throw new UsageError(
      '--release takes one client id and no other action; example: grapevine sessions sensor-7 --release',
    )
  return client.call(sessionOps.release, { clientId })
}

function remove(
  client: AdminClient,
  clientId: string | undefined,
  argv: SessionsArguments,
): Promise<RemovedView> {
  const { unsubscribe: filter, 'dry-run': dryRun } = argv
  if (argv.delete && filter !== undefined)
    throw new UsageError('--delete and --unsubscribe are mutually exclusive')
  if (clientId === undefined || LISTING_FLAGS.some(flag => Boolean(argv[flag])))
    throw new UsageError(
      '--delete and --unsubscribe take one client id and no listing options; example: grapevine sessions sensor-7 --delete',
    )
  return filter === undefined
    ? client.call(sessionOps.delete, { clientId, dryRun })
    : client.call(sessionOps.unsubscribe, { clientId, dryRun, filter })
}

/** A node of 0.7.0 has no loss records, and the session's details are of use without them. */
function lossesOf(client: AdminClient, clientId: string): Promise<LossView[] | undefined> {
  return client.call(lossOps.list, { clientId }).then(
    ({ losses }) => losses,
    () => undefined,
  )
}

/**
 * Fetches a session's details, from its owner if necessary. `remark` explains missing details. Throws SESSION_UNKNOWN.
 */
async function lookUp(
  client: AdminClient,
  clientId: string,
): Promise<{ details: SessionDetailsView; remark: string | undefined }> {
  const details = await client.call(sessionOps.show, { clientId })
  const { owner } = details
  if (details.local !== null) return { details, remark: undefined }
  if (owner === null) {
    throw new GrapevineError(
      'SESSION_UNKNOWN',
      `there is no session ${printableName(clientId)}: the coordination store has no owner for it; check the client id, or see whether it has ended: grapevine history`,
    )
  }
  if (owner.adminUrl === null || !owner.live) {
    const remark = `its owner is offline: the session is on the disk of ${owner.nodeId}, which must be restarted`
    return { details, remark }
  }
  try {
    const there = await clientOf(client, owner.nodeId)
    const found = await there.call(sessionOps.show, { clientId })
    const isPartial = found.local === null && found.unresponsive !== undefined
    const remark = `details are missing: ${found.unresponsive?.join(', ') ?? ''} did not respond; run the command again`
    return { details: found, remark: isPartial ? remark : undefined }
  } catch (error) {
    const remark =
      owner.adminUrl === ''
        ? `its connection and queue are unknown: ${errorMessage(error)}`
        : `for its connection and queue ask ${owner.nodeId}: grapevine sessions --admin ${owner.adminUrl} (from here: ${errorMessage(error)})`
    return { details, remark }
  }
}
