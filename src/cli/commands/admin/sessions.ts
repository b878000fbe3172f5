import type { CommandModule } from 'yargs'
import type {
  LocalSessionView,
  SessionDetailsView,
  SessionPageView,
} from '../../../admin/routes/control-schemas.ts'
import { errorMessage, GrapevineError } from '../../../../core/errors.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient, wholeNumber, type AdminArguments } from '../../admin/admin-options.ts'
import { clientOf, fetchSession, fetchSessions } from '../../admin/admin-requests.ts'
import { UsageError } from '../../errors.ts'
import { renderSession, renderSessions } from '../../views/sessions-view.ts'
import { printableName } from '../../views/table.ts'
import { TEXT } from '../../common-options.ts'
import { printResult } from '../../print-result.ts'

interface SessionsArguments extends AdminArguments {
  readonly id?: string | undefined
  readonly prefix?: string | undefined
  readonly connected: boolean
  readonly disconnected: boolean
  readonly limited: boolean
  readonly limit: string
  readonly next?: string | undefined
}

const LIMIT_MAX = 1_000_000
const PAGE_MAX = 1000

export const sessionsCommand: CommandModule<object, SessionsArguments> = {
  command: 'sessions [id]',
  describe: 'List the sessions of a node, or show the subscriptions and messages of one session on any node',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('id', { type: 'string', describe: 'a client id; put it after -- if it begins with a dash' })
      .option('prefix', { ...TEXT, describe: 'only client ids with this prefix' })
      .option('connected', { type: 'boolean', default: false, describe: 'only connected clients' })
      .option('disconnected', { type: 'boolean', default: false, describe: 'only offline clients' })
      .option('limited', {
        type: 'boolean',
        default: false,
        describe: 'only clients that exceed a publish rate limit',
      })
      .option('limit', { ...TEXT, default: '100', describe: 'maximum number of sessions' })
      .option('next', { ...TEXT, describe: 'cursor of the next page, as printed by the previous one' }),
  handler: async argv => {
    const client = adminClient(argv)
    // yargs does not assign arguments after -- to positionals.
    const id = argv.id ?? argv._[1]
    if (id !== undefined) {
      const { details, remark } = await lookUp(client, String(id))
      printResult(argv, details, () => renderSession(details, remark, Date.now()))
      return
    }
    if (argv.connected && argv.disconnected) {
      throw new UsageError(
        '--connected and --disconnected are mutually exclusive; omit both to list all sessions',
      )
    }
    const page = await list(client, argv)
    printResult(argv, page, renderSessions)
  },
}

/** Fetches pages until `--limit` sessions are collected or none are left. */
async function list(client: AdminClient, argv: SessionsArguments): Promise<SessionPageView> {
  const limit = wholeNumber('limit', argv.limit, 1, LIMIT_MAX)
  const connected = argv.connected ? true : argv.disconnected ? false : undefined
  const limited = argv.limited || undefined
  const sessions: LocalSessionView[] = []
  let { next } = argv
  for (;;) {
    const pageLimit = Math.min(PAGE_MAX, limit - sessions.length)
    const page = await fetchSessions(client, {
      prefix: argv.prefix,
      connected,
      limited,
      limit: pageLimit,
      next,
    })
    sessions.push(...page.sessions)
    if (page.next === null || sessions.length >= limit) return { ...page, sessions }
    next = page.next
  }
}

/**
 * Fetches a session's details, from its owner if necessary. `remark` explains missing details. Throws SESSION_UNKNOWN.
 */
async function lookUp(
  client: AdminClient,
  clientId: string,
): Promise<{ details: SessionDetailsView; remark: string | undefined }> {
  const details = await fetchSession(client, clientId)
  const { owner } = details
  if (details.local !== null) return { details, remark: undefined }
  if (owner === null) {
    throw new GrapevineError(
      'SESSION_UNKNOWN',
      `there is no session ${printableName(clientId)}: the coordination store has no owner for it; check the client id`,
    )
  }
  if (owner.adminUrl === null || !owner.live) {
    const remark = `its owner is offline: the session is on the disk of ${owner.nodeId}, which must be restarted`
    return { details, remark }
  }
  try {
    const there = await clientOf(client, owner.nodeId)
    const found = await fetchSession(there, clientId)
    const isPartial = found.local === null && found.silent !== undefined
    const remark = `details are missing: ${found.silent?.join(', ') ?? ''} did not respond; run the command again`
    return { details: found, remark: isPartial ? remark : undefined }
  } catch (error) {
    const remark = `for its connection and queue ask ${owner.nodeId}: grapevine sessions --admin ${owner.adminUrl} (from here: ${errorMessage(error)})`
    return { details, remark }
  }
}
