// @ts-check
/** @import { DryRun, ResultingMessage } from '../../../core/ports/rules.ts' */
/** @import { RulesView } from '../../schemas/admin/rules.ts' */
/** @import { Page } from './page.js' */
import { ask } from './api.js'
import { amount, element, moment, submitted, table, untrusted, untrustedText } from './dom.js'

/** @param {HTMLElement} main @returns {Page} */
export function rulesPage(main) {
  const list = element('div', {})
  main.append(element('h2', {}, 'Rules'), list, element('h2', {}, 'Test a message'), testForm())

  async function update() {
    /** @type {RulesView} */
    const { revision, rules, pending } = await ask('api/v1/rules')
    if (rules.length === 0)
      return list.replaceChildren(element('p', {}, 'No rules. Create them with grapevine rules apply.'))
    const unconfirmed = pending.length === 0 ? '' : ` It is not confirmed by ${pending.join(', ')}.`
    list.replaceChildren(
      element('p', {}, `Revision ${revision}.${unconfirmed}`),
      table(
        'Rules',
        ['rule', 'action', 'filters', '#matched', '#applied', '#errors', 'last error'],
        rules.map(({ name, action, filters, matched, applied, errors, lastError }) => [
          name,
          action,
          untrustedText(filters.join(', ')),
          amount(matched),
          amount(applied),
          amount(errors),
          lastError === null
            ? ''
            : element('span', {}, moment(lastError.atMs), ' ', untrustedText(lastError.text)),
        ]),
      ),
    )
  }

  return { update }
}

function testForm() {
  const topic = element('input', { required: true, autocomplete: 'off' })
  const clientId = element('input', { autocomplete: 'off' })
  const user = element('input', { autocomplete: 'off' })
  const qos = element(
    'select',
    {},
    [0, 1, 2].map(value => element('option', { value }, value)),
  )
  const retain = element('input', { type: 'checkbox' })
  const payload = element('textarea', { rows: 3 })
  const result = element('div', { role: 'status' })

  async function test() {
    result.replaceChildren()
    const body = {
      topic: topic.value,
      payload: payload.value,
      clientId: clientId.value,
      user: user.value,
      qos: Number(qos.value),
      retain: retain.checked,
    }
    /** @type {DryRun} */
    const { outcome, reasonCode, message, copies, steps } = await ask('api/v1/rules/test', {
      method: 'POST',
      body,
    })
    const messages = message === null ? copies : [message, ...copies]
    const code = reasonCode === 0 ? '' : ` with reason code 0x${reasonCode.toString(16)}`
    result.append(element('p', {}, `The message would be ${outcome}${code}.`))
    const stepRows = steps.map(step => [
      step.rule,
      step.action,
      step.result,
      untrustedText(step.detail ?? ''),
    ])
    if (steps.length > 0)
      result.append(table('Matching rules', ['rule', 'action', 'result', 'detail'], stepRows))
    if (messages.length > 0)
      result.append(
        table('Resulting messages', ['topic', 'QoS', 'payload', 'user properties'], messages.map(messageRow)),
      )
  }

  return element(
    'form',
    { onsubmit: submitted(test) },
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
