import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { format, resolveConfig } from 'prettier'
import { adminErrorCodes, type AdminErrorCode } from '../../src/admin/error-codes.ts'
import { apiMarkdown, describedRoutes } from '../support/api-document.ts'
import { commandsMarkdown } from '../support/commands-document.ts'
import { errorsMarkdown } from '../support/errors-document.ts'
import { logEvents } from '../support/log-events.ts'
import { served } from '../support/served-metrics.ts'

const root = join(import.meta.dirname, '../..')
const read = (file: string): string => readFileSync(join(root, file), 'utf8')
const pages = globSync(['*.md', 'docs/**/*.md'], { cwd: root })

async function assertCurrent(page: string, markdown: string): Promise<void> {
  const options = { ...(await resolveConfig(join(root, page))), parser: 'markdown' }
  assert.equal(read(page), await format(markdown, options))
}

/** Returns the error responses in `source` that have a literal status. `code` is an expression unless it is a literal too. */
function literalErrorResponses(source: string): { status: number; code: string }[] {
  const patterns = [
    /new AdminError\('?(?<code>[\w.]+).*, (?<status>[45]\d\d)\)/g,
    /\bsend\((?<status>[45]\d\d), '(?<code>\w+)'/g,
    /code === '(?<code>\w+)'\) return send\((?<status>[45]\d\d), code\b/g,
  ]
  return patterns
    .flatMap(pattern => [...source.matchAll(pattern)])
    .map(({ groups }) => ({ status: Number(groups?.['status']), code: groups?.['code'] ?? '' }))
}

describe('docs/reference/API.md', () => {
  let openApi: string

  before(async function () {
    this.timeout(30_000)
    openApi = (await served('/api/v1/openapi.json')).join()
  })

  it('matches the routes that a node serves; if not, run npm run references', () =>
    assertCurrent('docs/reference/API.md', apiMarkdown(openApi)))

  it('lists every /api route that a documentation page names with its method', () => {
    const shape = (path: string): string => path.replace(/\{\w+\}|(?<=\/)[A-Z]+\b/g, '*')
    const routes = new Set(describedRoutes(openApi).map(({ method, path }) => `${method} ${shape(path)}`))
    const unknown = pages.flatMap(page =>
      [...read(page).matchAll(/`(GET|POST|PUT|DELETE) (\/api\/[^\s`?]+)/g)]
        .map(([, method, path = '']) => `${method} ${shape(path)}`)
        .filter(route => !routes.has(route))
        .map(route => `${page}: ${route}`),
    )
    assert.deepEqual(unknown, [])
  })
})

describe('docs/reference/COMMANDS.md', () => {
  it('matches the help of every command; if not, run npm run references', async function () {
    this.timeout(120_000)
    await assertCurrent('docs/reference/COMMANDS.md', await commandsMarkdown())
  })
})

describe('docs/reference/ERRORS.md', () => {
  it('matches the error codes; if not, run npm run references', () =>
    assertCurrent('docs/reference/ERRORS.md', errorsMarkdown()))

  it('lists only admin API codes that are in use', () => {
    const source = globSync('src/admin/**/*.ts', { cwd: root }).map(read).join('\n')
    // In a mixed cluster, a node of the previous release still sends the codes that this one has retired.
    for (const [code, [, meaning]] of Object.entries(adminErrorCodes))
      if (!meaning.startsWith('Only from releases')) assert.ok(source.includes(`'${code}'`), code)
  })

  // `refuse` needs no check, because it takes the status from `adminErrorCodes`.
  it('agrees with the status of each admin API code that is sent with a literal status', () => {
    const differing = globSync('src/admin/**/*.ts', { cwd: root }).flatMap(file =>
      literalErrorResponses(read(file))
        .filter(
          ({ status, code }) =>
            !(code in adminErrorCodes) || adminErrorCodes[code as AdminErrorCode][0] !== status,
        )
        .map(({ status, code }) => `${basename(file)}: ${status} ${code}`),
    )
    assert.deepEqual(
      new Set(differing),
      new Set([
        // The text above the table describes these: a failed reload, a body that is not JSON and a failed backup.
        'node-setting-routes.ts: 409 error.code',
        'error-responses.ts: 415 BAD_REQUEST',
        'recovery-routes.ts: 409 error.code',
      ]),
    )
  })
})

describe('log lines in the documents', () => {
  it('are cited, as in "logs `replica.lagging`", only by event ids that exist in the code', () => {
    const events = logEvents()
    const cited = pages.flatMap(page =>
      [...read(page).matchAll(/\b(?:logs?|log as|log event)\s+`([^`]+)`/g)].map(([, id = '']) => ({
        page,
        id,
      })),
    )
    assert.ok(cited.length > 40)
    assert.deepEqual(
      cited.filter(({ id }) => !events.has(id)),
      [],
    )
  })
})
