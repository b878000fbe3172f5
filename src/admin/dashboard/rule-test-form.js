// @ts-check
/** @import { DryRun, ResultingMessage } from '../../../core/ports/rules.ts' */
import { submitted } from './actions.js'
import { choices, element, errorNotice, table, untrusted, untrustedText } from './dom.js'
import { sendRules } from './rule-requests.js'

/** A form for a dry run. @param {() => Promise<Record<string, unknown>[]>} [draft] Returns the rules to run instead of the stored ones. */
export function ruleTestForm(draft) {
  const topic = element('input', { required: true, autocomplete: 'off' })
  const clientId = element('input', { autocomplete: 'off' })
  const user = element('input', { autocomplete: 'off' })
  const qos = choices(['0', '1', '2'])
  const retain = element('input', { type: 'checkbox' })
  const payload = element('textarea', { rows: 3 })
  const result = element('div', { role: 'status' })

  async function test() {
    result.replaceChildren('Testing…')
    const body = {
      topic: topic.value,
      payload: payload.value,
      clientId: clientId.value,
      user: user.value,
      qos: Number(qos.value),
      retain: retain.checked,
      rules: await draft?.(),
    }
    /** @type {DryRun} */
    const { outcome, reasonCode, message, copies, steps } = await sendRules('api/v1/rules/test', {
      method: 'POST',
      body,
    })
    const messages = message === null ? copies : [message, ...copies]
    const code = reasonCode === 0 ? '' : ` with reason code 0x${reasonCode.toString(16)}`
    result.replaceChildren(element('p', {}, `The message would be ${outcome}${code}.`))
    const stepRows = steps.map(step => [
      step.rule,
      step.action,
      step.result,
      step.detail && untrustedText(step.detail),
    ])
    if (steps.length > 0)
      result.append(table('Matching rules', ['rule', 'action', 'result', 'detail'], stepRows))
    if (messages.length > 0)
      result.append(
        table('Resulting messages', ['topic', 'QoS', 'payload', 'user properties'], messages.map(messageRow)),
      )
  }

  const onsubmit = submitted(async () => {
    await test().catch((/** @type {unknown} */ error) => result.replaceChildren(errorNotice(error)))
    result.scrollIntoView({ block: 'nearest' })
  })
  return element(
    'form',
    // A result applies only to the message that was tested.
    { onsubmit, oninput: () => result.replaceChildren() },
    element(
      'div',
      { class: 'line' },
      element('label', { class: 'grow' }, 'Topic', topic),
      element('label', {}, 'Client id', clientId),
      element('label', {}, 'User', user),
      element('label', {}, 'QoS', qos),
      element('label', { class: 'check' }, retain, 'Retain'),
    ),
    element('label', {}, 'Payload', payload),
    element('p', {}, element('button', {}, 'Test without publishing')),
    result,
  )
}

/** @param {ResultingMessage} message */
function messageRow({ topic, payload, qos, retain, userProperties }) {
  return [
    untrusted(topic),
    `${qos}${retain ? ', retained' : ''}`,
    untrustedText(payload),
    untrustedText(JSON.stringify(userProperties)),
  ]
}
