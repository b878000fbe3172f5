// @ts-check
/** @import { Rule } from '../../rules/pipeline/rule-schema.ts' */
/** @import { RulesView } from '../../schemas/admin/rules.ts' */
/** @import { Page } from './page.js' */
import { operatorControls } from './caller.js'
import { amount, button, confirmed, element, moment, table, untrustedText } from './dom.js'
import { pendingNotice } from './editor.js'
import { jsonBlock } from './json-text.js'
import { redraw } from './redraw.js'
import { editRule, loadRules, saveRule } from './rule-editor.js'
import { ruleTestForm } from './rule-test-form.js'

/** @typedef {RulesView['rules'][number]} RuleView */

const HEADINGS = ['rule', 'filters and condition', 'action', '#matched', '#applied', '#errors', 'last error']

/** @param {HTMLElement} main @param {string | null} selected The rule to show at first. @returns {Page} */
export function rulesPage(main, selected) {
  const list = element('div', { class: 'definitions' })
  const details = element('div', {})
  main.append(
    element('h2', {}, 'Rules'),
    element('p', {}, operatorControls(button('Add a rule', () => void edit()))),
    list,
    details,
    element('h2', {}, 'Test a message'),
    ruleTestForm(),
  )

  /** @param {string} [name] */
  async function edit(name) {
    editRule(await loadRules(), name, show)
  }

  /** @param {RuleView} rule */
  async function remove({ name, definition }) {
    if (await confirmed('Delete this rule?', 'Delete', name)) show(await saveRule({ name }, definition))
  }

  /** @param {string} name */
  async function select(name) {
    show(await loadRules(), name)
    details.scrollIntoView({ block: 'nearest' })
  }

  /** @param {RulesView} view */
  function show({ revision, rules, pending, warnings = [] }, name = selected) {
    selected = name
    redraw(
      list,
      element('p', {}, rules.length === 0 ? 'No rules.' : `Revision ${revision}. Rules run in this order.`),
      revision === 0 ? '' : pendingNotice(pending),
      warnings.map(warning => element('p', { class: 'warn' }, untrustedText(warning))),
      rules.length === 0 ? '' : table('Rules', HEADINGS, rules.map(rowOf)),
    )
    redraw(details, rules.filter(rule => rule.name === name).flatMap(detailsOf))
  }

  /** @param {RuleView} rule */
  function rowOf({ name, action, filters, definition, matched, applied, errors, lastError }) {
    const { where, tenant, republish, rewrite, reject, stamp } = /** @type {Partial<Rule>} */ (definition)
    const target = republish?.topic ?? rewrite ?? reject ?? (stamp && Object.keys(stamp).join(', '))
    return [
      element('button', { type: 'button', class: 'link', onclick: () => void select(name) }, name),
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

  /** @param {RuleView} rule */
  function detailsOf(rule) {
    return [
      element('h3', {}, `Rule ${rule.name}`),
      jsonBlock(rule.definition),
      operatorControls(
        button('Edit', () => void edit(rule.name)),
        button('Delete', () => void remove(rule)),
      ),
    ]
  }

  return { update: async () => show(await loadRules()) }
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
