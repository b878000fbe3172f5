import type { HealthWarning } from '../../src/schemas/admin/health.ts'
import { printable } from './table.ts'

/** Renders the health list after a blank line. Consecutive warnings with the same runbook entry share one link. */
export function warningLines(warnings: readonly HealthWarning[]): string[] {
  return warnings.flatMap(({ severity, message, runbook }, index) => [
    ...(index === 0 ? [''] : []),
    printable(`${severity.toUpperCase().padEnd(8)}  ${message}`),
    ...(warnings[index + 1]?.runbook === runbook ? [] : [printable(`          see ${runbook}`)]),
  ])
}
