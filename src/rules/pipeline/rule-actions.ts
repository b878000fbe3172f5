/** Compiles the action of a rule. */
import { errorMessage } from '../../../core/errors.ts'
import { networkClientId } from '../../../core/in-process.ts'
import type { Refusal } from '../../../core/ports/local-publisher.ts'
import type { MessageLimits, MessageOrigin } from '../../../core/ports/rules.ts'
import type { Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { isCertificateTopic } from '../../../core/sparkplug.ts'
import { withoutUserProperty, withUserProperties } from '../../mqtt/wire/properties.ts'
import { derive } from './derived-message.ts'
import type { Compiler } from './expression.ts'
import { compileSchema } from './json-schema.ts'
import { REJECTIONS, type Rule } from './rule-schema.ts'
import { MessageScope } from './scope.ts'
import { payloadTemplate, textTemplate, topicTemplate } from './template.ts'

/** One message on its way through the rules. */
export class RuleScope extends MessageScope<Publication> {
  readonly user: string
  readonly source: string
  /** Empty in the root namespace. */
  readonly tenant: string
  readonly copies: Publication[] = []

  constructor(origin: MessageOrigin, message: Publication, nowMs: number, tenant = '') {
    super(message, networkClientId(origin.clientId), nowMs)
    this.user = origin.username ?? ''
    this.tenant = tenant
    this.source = origin.source.kind
  }
}

/** `dropped` and a refusal end the message's processing. Throws for an evaluation error. */
export interface Action {
  (scope: RuleScope): 'applied' | 'passed' | 'dropped' | Refusal
  readonly warnings?: readonly string[]
}

export function compileAction(rule: Rule, compiler: Compiler, limits: MessageLimits): Action {
  const { name, reject, schema, rewrite, stamp, republish } = rule
  if (schema !== undefined) return schemaAction(name, schema)
  if (stamp !== undefined) return stampAction(stamp, compiler, limits)
  if (republish !== undefined) return republishAction(republish, compiler, limits)
  if (rewrite !== undefined) {
    const topicOf = topicTemplate(compiler, rewrite)
    return scope => {
      scope.message = derive(scope.message, { topic: topicOf(scope) }, limits)
      return 'applied'
    }
  }
  const result = reject === undefined ? 'dropped' : ruleRefusal(name, reject)
  return () => result
}

export function ruleRefusal(
  name: string,
  rejection: keyof typeof REJECTIONS,
  cause: string = rejection,
): Refusal {
  return {
    reasonCode: REJECTIONS[rejection],
    detail: `rejected by the rule ${name}: ${cause}`,
    isPolicy: true,
    rule: name,
  }
}

function schemaAction(name: string, schema: NonNullable<Rule['schema']>): Action {
  const { violationOf, warnings } = compileSchema(schema)
  const validate: Action = scope => {
    try {
      const violation = violationOf(scope)
      return violation === undefined ? 'passed' : ruleRefusal(name, 'payload-invalid', violation)
    } catch (error) {
      return ruleRefusal(name, 'payload-invalid', errorMessage(error))
    }
  }
  return Object.assign(validate, { warnings })
}

function stampAction(stamp: NonNullable<Rule['stamp']>, compiler: Compiler, limits: MessageLimits): Action {
  const templates = Object.entries(stamp).map(([name, text]) => [name, textTemplate(compiler, text)] as const)
  return scope => {
    let { properties } = scope.message
    for (const [name] of templates) properties &&= withoutUserProperty(name, properties)
    try {
      const stamped = withUserProperties(
        properties,
        templates.map(([name, valueOf]) => [name, valueOf(scope)]),
      )
      scope.message = derive(scope.message, { properties: stamped }, limits)
      return 'applied'
    } catch (error) {
      // With `onError: skip` the message is still published, and must not keep a forged stamp.
      scope.message = derive(scope.message, { properties }, { ...limits, packetBytesMax: Infinity })
      throw error
    }
  }
}

function republishAction(
  copy: NonNullable<Rule['republish']>,
  compiler: Compiler,
  limits: MessageLimits,
): Action {
  const isCertificate = isCertificateTopic(copy.topic)
  const topicOf = topicTemplate(compiler, copy.topic, isCertificate)
  const payloadOf = copy.payload === undefined ? undefined : payloadTemplate(compiler, copy.payload)
  return scope => {
    const { message } = scope
    const qos = (copy.qos ?? Math.min(message.qos, 1)) as QoS
    // The buffers of a QoS 0 message are valid only while it is being routed.
    const lasting = (bytes: Uint8Array): Uint8Array => (qos > message.qos ? Buffer.from(bytes) : bytes)
    const changes = {
      topic: topicOf(scope),
      payload: payloadOf === undefined ? lasting(message.payload) : Buffer.from(payloadOf(scope)),
      properties: message.properties && lasting(message.properties),
      qos,
      retain: copy.retain ?? false,
      id: undefined,
    }
    scope.copies.push(derive(message, changes, limits, isCertificate))
    return 'applied'
  }
}
