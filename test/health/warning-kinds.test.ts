import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import { RUNBOOK_PATH, WARNING_KINDS } from '../../src/health/warning-kinds.ts'

interface Rule {
  readonly alert: string
  readonly expr: string
  readonly labels: { readonly severity: string }
  readonly annotations: { readonly runbook: string }
}

const read = (file: string): string => readFileSync(join(import.meta.dirname, '../..', file), 'utf8')
const anchorOf = (title: string): string =>
  title
    .toLowerCase()
    .replace(/[^\w -]/g, '')
    .replaceAll(' ', '-')

describe('The kinds of health warnings', () => {
  const { groups } = parse(read('deploy/monitoring/alerts.yaml')) as { groups: { rules: Rule[] }[] }
  const rules = groups.flatMap(group => group.rules)
  const anchors = Array.from(read(RUNBOOK_PATH).matchAll(/^## (.*)$/gm), ([, title]) => anchorOf(title!))

  for (const [kind, { alert, anchor, severity }] of Object.entries(WARNING_KINDS))
    it(`${kind} has a runbook entry, and an alert with the same entry and severity`, () => {
      assert.ok(anchors.includes(anchor), anchor)
      const rule = rules.find(candidate => candidate.alert === alert)
      assert.ok(rule, alert)
      assert.deepEqual([anchorOf(rule.annotations.runbook), rule.labels.severity], [anchor, severity])
      if (rule.expr.includes('grapevine_health_warnings')) assert.ok(rule.expr.includes(`kind="${kind}"`))
    })

  it('are all documented', () => {
    const listed = read('docs/operate/HEALTH.md').matchAll(/^\| `([a-z-]+)` +\|/gm)
    assert.deepEqual(
      Array.from(listed, ([, kind]) => kind),
      Object.keys(WARNING_KINDS),
    )
  })
})
