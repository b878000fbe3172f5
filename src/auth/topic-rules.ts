import type { Access } from '../../core/ports/access-policy.ts'
import { hasWildcard, levelsMatch } from '../../core/topic.ts'
import { covers, overlap } from './filter-relations.ts'

export type Permission = Access | 'readwrite' | 'deny'

interface TopicRule {
  readonly levels: readonly string[]
  readonly permission: Permission
}

/** An unordered rule set: a matching denial wins over any allow rule. */
export class TopicRules {
  /** Rules without wildcards, indexed by topic because there may be thousands. */
  readonly #exact = new Map<string, Permission[]>()
  readonly #wild: TopicRule[] = []

  add(filter: string, permission: Permission): void {
    if (hasWildcard(filter)) {
      this.#wild.push({ levels: filter.split('/'), permission })
      return
    }
    const known = this.#exact.get(filter)
    if (known === undefined) this.#exact.set(filter, [permission])
    else known.push(permission)
  }

  /** Returns undefined if no rule applies. `levels` is `topic` split at `/`. */
  judge(access: Access, topic: string, levels: readonly string[]): boolean | undefined {
    let isAllowed: true | undefined
    for (const permission of this.#exact.get(topic) ?? []) {
      if (permission === 'deny') return false
      if (allows(permission, access)) isAllowed = true
    }
    for (const { levels: filter, permission } of this.#wild) {
      const matters = permission === 'deny' || (isAllowed === undefined && allows(permission, access))
      if (!matters || !levelsMatch(filter, levels)) continue
      if (permission === 'deny') return false
      isAllowed = true
    }
    return isAllowed
  }

  /** Returns false only if these rules allow reading no topic that matches the filter. */
  mayReadSome(filter: readonly string[]): boolean {
    const rules = [...this.#wild, ...this.#exactRules()]
    const denials = rules.filter(({ permission }) => permission === 'deny')
    if (denials.some(({ levels }) => covers(levels, filter))) return false
    return rules.some(
      ({ levels, permission }) =>
        allows(permission, 'read') &&
        overlap(levels, filter) &&
        !denials.some(denial => covers(denial.levels, levels)),
    )
  }

  *#exactRules(): Iterable<TopicRule> {
    for (const [topic, permissions] of this.#exact) {
      for (const permission of permissions) yield { levels: topic.split('/'), permission }
    }
  }
}

export function allows(permission: Permission, access: Access): boolean {
  return permission === 'readwrite' || permission === access
}
