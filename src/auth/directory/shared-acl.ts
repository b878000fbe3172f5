import { isDynsecRule, type DynsecRule } from '../../../core/directory/dynsec-rule.ts'
import type { Access, AccessClient, FilterVerdict, RuleSource } from '../../../core/ports/access-policy.ts'
import type { QoS } from '../../../core/qos.ts'
import { ClientAcl } from '../client-acl.ts'
import { DynsecAcl } from './dynsec-acl.ts'

/** The ACL of a role or user. Placeholders are resolved for each decision, so that sessions share the rules instead of copying them. */
export class SharedAcl implements RuleSource {
  readonly #dynsecRules: readonly DynsecRule[]
  readonly #entries: readonly unknown[]
  #template: ((client: AccessClient) => ClientAcl) | undefined

  constructor(entries: readonly unknown[]) {
    this.#dynsecRules = entries.filter(isDynsecRule)
    this.#entries = this.#dynsecRules.length === 0 ? entries : entries.filter(entry => !isDynsecRule(entry))
  }

  /** Returns the sources for a client with these ACLs, whose dynsec rules form one list in this order. */
  static combine(acls: readonly SharedAcl[]): readonly RuleSource[] {
    const lists = acls.map(acl => acl.#dynsecRules).filter(list => list.length > 0)
    return lists.length === 0 ? acls : [...acls, new DynsecAcl(lists)]
  }

  judge(
    client: AccessClient,
    access: Access,
    topic: string,
    qos: QoS,
    isRetained: boolean,
  ): boolean | undefined {
    const acl = this.#resolve(client)
    return acl !== undefined && acl.judge(client, access, topic, qos, isRetained)
  }

  mayReadSome(client: AccessClient, filter: string): boolean {
    return this.#resolve(client)?.mayReadSome(client, filter) === true
  }

  judgeFilter(filter: string, client: AccessClient): FilterVerdict {
    return this.#resolve(client)?.judgeFilter(filter) ?? 'refused'
  }

  /** Returns undefined, which denies everything, if the client's name makes a rule invalid. */
  #resolve(client: AccessClient): ClientAcl | undefined {
    try {
      this.#template ??= ClientAcl.template(this.#entries)
      return this.#template(client)
    } catch {
      return undefined
    }
  }
}
