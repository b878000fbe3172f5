import { adminErrorCodes } from '../../src/admin/error-codes.ts'
import { exitCodeOf } from '../../cli/errors.ts'
import { errorCodes, type ErrorCode } from '../../core/errors.ts'

/** General remedies by error code. For the other codes, the document refers the reader to the error's message. */
const remedies: Partial<Record<ErrorCode, string>> = {
  ADDRESS_UNAVAILABLE: 'Choose an address of this machine, and a port that the user may bind.',
  ADMIN_REFUSED: 'Look up the [admin API code](#admin-api) in the message.',
  ADMIN_UNREACHABLE:
    'Check that the node runs and is not overloaded, and check `--admin`, `--admin-ca` and `--token`.',
  AUTH_FILE_INVALID: 'Fix the file or line that the message names.',
  CONFIG_FILE_UNREADABLE:
    'Check the path, the permissions and the [file limits](CONFIGURATION.md#file-limits).',
  CONFIG_INVALID: 'Fix the keys that the message names; see the [reference](CONFIGURATION.md).',
  COORDINATION_CLOSED: 'None: the node is stopping.',
  COORDINATION_UNAVAILABLE: 'See [etcd is unreachable](../operate/RUNBOOK.md#etcd-is-unreachable).',
  DATA_DIR_FOREIGN: 'Choose another `node.dataDir`, or move the data away.',
  DATA_DIR_LOCKED: 'Stop the other process, or choose another `node.dataDir`.',
  DATA_DIR_UNWRITABLE: 'Check its owner and permissions, and free disk space.',
  ETCD_FILES_UNUSABLE: 'Fix the file that the message names.',
  ETCD_NOT_FOUND: 'Install etcd 3.4 or later.',
  ETCD_REFUSED: 'See [etcd refuses the node](../operate/RUNBOOK.md#etcd-refuses-the-node).',
  ETCD_UNREACHABLE: 'Start etcd, or correct `coordination.etcd.endpoints`.',
  ETCD_UNSUPPORTED: 'Use etcd 3.4 or later.',
  HEAP_TOO_SMALL: 'Add memory, or raise `--max-old-space-size` in `NODE_OPTIONS`.',
  MEMBER_SILENT: 'Check `grapevine nodes`, or use the admin address of that node.',
  CLUSTER_TOO_OLD: 'Upgrade [through 0.7.0, or by a full stop](../operate/UPGRADING.md#releases-before-070).',
  NODE_ID_TAKEN: 'See [two nodes have the same id](../operate/RUNBOOK.md#two-nodes-have-the-same-id).',
  NODE_UNKNOWN: 'List the members with `grapevine nodes`.',
  PORT_IN_USE: 'Stop the other process, or choose another port.',
  SESSION_UNKNOWN: 'Check the client id; `grapevine history ID` shows its recent history.',
  STORE_CORRUPT:
    'Restore the data directory from a backup, or move it away to start empty. If a newer version wrote it, run that version.',
  STORE_FAILED: 'See [a disk is full or fails](../operate/RUNBOOK.md#a-disk-is-full-or-fails).',
  TLS_FILES_UNUSABLE: 'Fix the file that the message names.',
}

/** Returns docs/reference/ERRORS.md, not yet formatted. */
export function errorsMarkdown(): string {
  const nodeRows = (Object.keys(errorCodes) as ErrorCode[]).sort().map(code => {
    const [usual, ofStart] = [exitCodeOf(code), exitCodeOf(code, 'start')]
    const exit = usual === ofStart ? String(usual) : `${usual}; \`start\`: ${ofStart}`
    const meaning = errorCodes[code].replace(/^./, letter => letter.toUpperCase())
    return `| \`${code}\` | ${exit} | ${meaning}. | ${remedies[code] ?? 'Follow the message.'} |`
  })
  const adminRows = Object.entries(adminErrorCodes).map(
    ([code, columns]) => `| \`${code}\` | ${columns.join(' | ')} |`,
  )
  return `# Error codes

Generated from the code by \`npm run references\`; do not edit. Codes are stable; messages may be reworded. For the reason codes that MQTT clients
receive, see the [runbook](../operate/RUNBOOK.md).

## Nodes and commands

A command prints the code and a message on standard error. Exit code 2 means that a retry cannot help, so a supervisor should not restart the node.
An embedded node throws a \`GrapevineError\` with the same \`code\`.

| code | exit code | meaning | remedy |
|---|---|---|---|
${nodeRows.join('\n')}

## Admin API

A failed [request](API.md) gets the body \`{ "error": { "code": "…", "message": "…" } }\`. \`BAD_REQUEST\` can have a more specific 4xx status, such as
415 for a body that is not JSON. A failed reload or backup responds with 409 and one of the codes above, such as \`AUTH_FILE_INVALID\` or
\`BACKUP_FAILED\`.

| code | status | meaning | remedy |
|---|---|---|---|
${adminRows.sort().join('\n')}
`
}
