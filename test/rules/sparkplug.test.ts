import assert from 'node:assert/strict'
import { parse } from 'yaml'
import type { RuleDefinition } from '../../core/ports/rules.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { rulesSchema } from '../../src/rules/pipeline/rule-schema.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { codeBlock } from '../pipeline/code-block.ts'
import { silentLogger } from '../support/silent-logger.ts'

const { rules: RULES } = parse(codeBlock('docs/use/RULES.md', 'yaml', 'sparkplug')) as {
  rules: RuleDefinition[]
}
const NBIRTH = 'spBv1.0/plant/NBIRTH/edge'
const limits = { topicLevelsMax: 8, packetBytesMax: 1000 }

/** Returns the topics that the rules retain for a client's message. */
function retainedBy(rules: readonly object[], topic: string): string[] {
  const compiled = compileRules(rulesSchema.parse(rules), {
    clock: new VirtualClock(),
    logger: silentLogger,
    limits,
  })
  const messages = compiled.preview({ source: { kind: 'client' } }, brokerMessage(topic, 'birth', 0, false))
  return messages.filter(({ retain }) => retain).map(message => message.topic)
}

describe('Sparkplug birth certificates', () => {
  it('are retained for births only', () => {
    for (const topic of [NBIRTH, 'spBv1.0/plant/DBIRTH/edge/pump'])
      assert.deepEqual(retainedBy(RULES, topic), [`$sparkplug/certificates/${topic}`])
    assert.deepEqual(retainedBy(RULES, 'spBv1.0/plant/NDATA/edge'), [])
  })

  it('stay inside their tenant', () => {
    const rules = RULES.map(rule => ({ ...rule, tenant: '*' }))
    assert.deepEqual(retainedBy(rules, `$tenant/acme/${NBIRTH}`), [
      `$tenant/acme$/$sparkplug/certificates/${NBIRTH}`,
    ])
  })

  it('need the literal prefix in a republish rule', () => {
    const rule = { name: 'r', filters: ['#'] }
    for (const action of [
      { rewrite: '$sparkplug/certificates/${topic}' },
      { republish: { topic: '$sparkplug/${topic}' } },
      { republish: { topic: '$sparkplug/certificates${topic}' } },
    ])
      assert.throws(() => rulesSchema.parse([{ ...rule, ...action }]), /begins with \$/)
    const copy = { ...rule, republish: { topic: '${tail(1)}', retain: true } }
    assert.deepEqual(retainedBy([copy], `in/${NBIRTH}`), [NBIRTH])
    assert.deepEqual(retainedBy([copy], `in/$sparkplug/certificates/${NBIRTH}`), [])
  })
})
