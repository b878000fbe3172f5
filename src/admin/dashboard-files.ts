import { readFile } from 'node:fs/promises'
import { dirname, extname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { FastifyInstance } from 'fastify'
import { packageDirectory } from '../config/package-version.ts'
import { RUNBOOK_PATH } from '../health/warning-kinds.ts'
import { refuse } from './admin-error.ts'

const DASHBOARD_DIR = join(import.meta.dirname, 'dashboard')
const UPLOT_DIR = dirname(fileURLToPath(import.meta.resolve('uplot/dist/uPlot.esm.js')))

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
}

/** Content Security Policy: only same-origin resources and `data:` images, no inline scripts, no framing. */
const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

/** Serves the dashboard's static files. Its scripts use the ordinary admin API. */
export function addDashboard(app: FastifyInstance): void {
  const serve = async (file: string): Promise<Buffer | undefined> => {
    if (file === 'RUNBOOK.md')
      return await readFile(join(packageDirectory(), RUNBOOK_PATH)).catch(() => undefined)
    if (!/^[\w-]+(\.\w+)+$/.test(file) || TYPES[extname(file)] === undefined) return undefined
    const folder = file.startsWith('uPlot.') ? UPLOT_DIR : DASHBOARD_DIR
    return await readFile(join(folder, file)).catch(() => undefined)
  }
  for (const url of ['/', '/dashboard/:file']) {
    app.get<{ Params: { file?: string } }>(url, { config: { role: 'none' } }, async ({ params }, reply) => {
      const { file = 'index.html' } = params
      const content = await serve(file)
      if (content === undefined) refuse('NOT_FOUND', `the dashboard has no ${file}`)
      return await reply
        .header('content-security-policy', POLICY)
        .header('x-content-type-options', 'nosniff')
        .header('referrer-policy', 'no-referrer')
        .header('cache-control', 'no-cache')
        .type(TYPES[extname(file)] ?? 'text/plain; charset=utf-8')
        .send(content)
    })
  }
}
