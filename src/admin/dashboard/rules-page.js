// @ts-check
/** @import { Rule } from '../../rules/pipeline/rule-schema.ts' */
/** @import { RulesView } from '../../schemas/admin/rules.ts' */
/** @import { Page } from './page.js' */
import { button, confirmed } from './actions.js'
import { itemButton, param } from './address.js'
import { operatorControls } from './caller.js'
import { amount, element, missingData, missingItem, moment, table, untrustedText } from './dom.js'
import { pendingNotice } from './editor.js'
import { jsonBlock } from './json-text.js'
import { redraw } from './redraw.js'
import { editRule, saveRule } from './rule-editor.js'
import { loadRules } from './rule-requests.js'
import { ruleTestForm } from './rule-test-form.js'

/** @typedef {RulesView['rules'][number]} RuleView */

const HEADINGS = ['rule', 'filters and condition', 'action', '#matched', '#applied', '#errors', 'last error']

/** @param {HTMLElement} main @returns {Page} */
export function rulesPage(main) {
  const list = element('div', { class: 'definitions' })
  const details = element('div', {})
  main.append(
    element('h2', {}, 'Rules'),
    element('p', {}, operatorControls(button('Add a rule', () => editRule()))),
    list,
    details,
    element('h2', {}, 'Test a message'),
    ruleTestForm(),
  )

  async function update() {
    const { revision, rules, pending, unresponsive, warnings = [] } = await loadRules()
    redraw(
      list,
      element('p', {}, rules.length === 0 ? 'No rules.' : `Revision ${revision}. Rules run in this order.`),
      revision === 0 ? '' : pendingNotice(pending),
      rules.length === 0 ? '' : missingData({ unresponsive }, 'The counts are incomplete.'),
      warnings.map(warning => element('p', { class: 'warn' }, untrustedText(warning))),
      rules.length === 0 ? '' : table('Rules', HEADINGS, rules.map(rowOf)),
    )
    const selected = rules.find(rule => rule.name === param('id'))
    redraw(details, selected === undefined ? missingItem('rule', param('id')) : detailsOf(selected))
  }

  /** @param {RuleView} rule */
  function rowOf({ name, action, filters, definition, matched, applied, errors, lastError }) {
    const { where, tenant, republish, rewrite, reject, stamp } = /** @type {Partial<Rule>} */ (definition)
    const target = republish?.topic ?? rewrite ?? reject ?? (stamp && Object.keys(stamp).join(', '))
    return [
      itemButton(name, { id: name }, details),
      withCode(filters.join(', ') + (tenant === undefined ? '' : ` in tenant ${tenant}`), where),
      withCode(action, target),
      ...[matched, applied, errors].map(amount),
      lastError &&
        element(
          'div',
          {},
          untrustedText(lastError.text),
          element('div', { class: 'faint' }, moment(lastError.atMs)),
        ),
    ]
  }

  return { update }
}

/** @param {RuleView} rule */
function detailsOf({ name, definition }) {
  const remove = async () => {
    if (await confirmed('Delete this rule?', 'Delete', name)) await saveRule({ name }, definition)
  }
  return [
    element('h3', {}, `Rule ${name}`),
    jsonBlock(definition),
    operatorControls(
      button('Edit', () => editRule(name)),
      button('Delete', remove),
    ),
  ]
}

/** @param {string} text @param {string | undefined} code */
function withCode(text, code) {
  return element(
    'div',
    {},
    untrustedText(text),
    code && element('div', { class: 'value' }, untrustedText(code, true)),
  )
}
