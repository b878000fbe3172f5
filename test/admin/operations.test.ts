import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import { z } from 'zod'
import { recordOps } from '../../src/schemas/admin/directory.ts'
import { operation, requestOf, type Operation } from '../../src/schemas/admin/operation.ts'
import { queueOps } from '../../src/schemas/admin/queues.ts'

const SOURCE = join(import.meta.dirname, '../../src')

function filesIn(folder: string, extension: string): string[] {
  return readdirSync(join(SOURCE, folder))
    .filter(name => name.endsWith(extension))
    .map(name => join(SOURCE, folder, name))
}

async function declaredOperations(): Promise<Operation[]> {
  const flatten = (group: object): Operation[] =>
    'method' in group ? [group as Operation] : (Object.values(group) as object[]).flatMap(flatten)
  const modules = await Promise.all(
    filesIn('schemas/admin', '.ts').map(file => import(file) as Promise<Record<string, object>>),
  )
  return modules
    .flatMap(module => Object.entries(module))
    .flatMap(([name, group]) => (name.endsWith('Ops') ? flatten(group) : []))
}

/** Finds the API paths in a script, with `*` for a computed part. `method` is undefined if the call does not spell it out. */
function requestsIn(node: ts.Node): { path: string; method: string | undefined }[] {
  const text = ts.isTemplateExpression(node)
    ? [node.head.text, ...node.templateSpans.map(span => span.literal.text)].join('*')
    : ts.isStringLiteralLike(node)
      ? node.text
      : ''
  if (!text.startsWith('api/')) return node.getChildren().flatMap(requestsIn)
  const call = node.parent.getText()
  const isGet = ts.isCallExpression(node.parent) && !call.includes('method')
  return [{ path: `/${text.replace(/\?.*/, '')}`, method: isGet ? 'GET' : /method: '(\w+)'/.exec(call)?.[1] }]
}

describe('admin operations', () => {
  it('include every method and path that the dashboard requests', async () => {
    const operations = await declaredOperations()
    const requests = filesIn('admin/dashboard', '.js').flatMap(file =>
      requestsIn(ts.createSourceFile(file, readFileSync(file, 'utf8'), ts.ScriptTarget.Latest, true)),
    )
    assert(requests.length > 40)
    for (const { path, method } of requests)
      for (const kind of Object.keys(recordOps)) {
        const wanted = path.replace('/v1/*', `/v1/${kind}`)
        const methods = operations
          .filter(one => one.path.replace(/:\w+/g, '*') === wanted)
          .map(one => one.method as string)
        assert(methods.includes(method ?? 'GET'), `${method} ${wanted}`)
      }
  })

  it('are for operators only, and closed to tenants, unless they read or declare otherwise', () => {
    const declaration = { summary: '', response: z.object({}) }
    const { role, tenant } = operation('POST /new', { ...declaration, scope: 'member' })
    assert.deepEqual([role, tenant], ['operator', undefined])
    // @ts-expect-error -- node scope requires a merge function
    assert.equal(operation('GET /new', { ...declaration, scope: 'node' }).role, 'viewer')
  })

  it('divide their input between the path and the query or body', () => {
    assert.deepEqual(requestOf(recordOps.users.delete, { name: 'a/b?', revision: 0, force: undefined }), {
      method: 'DELETE',
      url: '/api/v1/users/a%2Fb%3F?revision=0',
    })
    assert.deepEqual(requestOf(queueOps.update, { name: 'q', maxAgeMs: null }), {
      method: 'POST',
      url: '/api/v1/queues/q/update',
      body: '{"maxAgeMs":null}',
    })
  })
})
