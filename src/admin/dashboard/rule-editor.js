// @ts-check
/** @import { RulesView } from '../../schemas/admin/rules.ts' */
import { goToItem } from './address.js'
import { statusOf } from './api.js'
import { element } from './dom.js'
import { nameInput, openEditor } from './editor.js'
import { JsonField } from './json-text.js'
import { loadRules, sendRules } from './rule-requests.js'
import { ruleTestForm } from './rule-test-form.js'

/** @typedef {Record<string, unknown>} Definition */
/** @typedef {{ name: string, definition?: Definition, index?: number | undefined }} Change Without a definition, a deletion. */

const SAVE_ATTEMPTS = 3
const filters = ['example/#']
const EXAMPLES = {
  republish: { filters, where: 'json.celsius > 80', republish: { topic: 'alerts/${tail(1)}' } },
  rewrite: { filters, rewrite: 'telemetry/${tail(1)}' },
  schema: { filters, schema: { type: 'object', required: ['celsius'] } },
  stamp: { filters, stamp: { client: '${clientId}' } },
  reject: { filters, where: 'retain', reject: 'not-authorized' },
  drop: { filters, where: 'size == 0', drop: true },
}

/** @param {string} [ruleName] Undefined for a new rule. */
export async function editRule(ruleName) {
  const view = await loadRules()
  const original = definitionIn(view, ruleName)
  const name = nameInput(ruleName)
  const text = new JsonField(
    'Definition, as JSON',
    { ...(original ?? EXAMPLES.republish), name: undefined },
    9,
  )
  const position = element('input', {
    type: 'number',
    min: 1,
    required: true,
    value: indexIn(view, ruleName) + 1,
  })
  const change = () => ({
    name: name.value,
    definition: text.readNamed(name.value),
    // An untouched position must not undo another operator's reordering.
    index: position.value === position.defaultValue ? undefined : position.valueAsNumber - 1,
  })
  openEditor({
    noun: 'rule',
    original,
    name,
    fields: [
      element(
        'div',
        { class: 'line' },
        element('label', {}, 'Position in the list', position),
        original === undefined ? text.exampleMenu('Example', EXAMPLES) : '',
      ),
      text.place,
      element('p', { class: 'faint' }, 'Saved rules take precedence over those in configuration files.'),
    ],
    async save(base) {
      await saveRule(change(), base)
      goToItem('rules', name.value)
    },
    load: async () => definitionIn(await loadRules(), name.value),
    versionOf: definition => JSON.stringify(definition),
    footer: element(
      'section',
      {},
      element('h3', {}, 'Test this draft with the other rules'),
      ruleTestForm(async () => changedList(await loadRules(), change())),
    ),
  })
}

/**
 * Changes one rule, provided that it still equals `base`. The revision covers the whole list, so the change is made to the latest list,
 * and repeated if another rule was changed at the same moment.
 *
 * @param {Change} change
 * @param {Definition | undefined} base
 * @returns {Promise<RulesView>}
 */
export async function saveRule(change, base) {
  for (let attempt = 1; ; attempt++) {
    const view = await loadRules()
    if (JSON.stringify(definitionIn(view, change.name)) !== JSON.stringify(base))
      throw new Error('The rule has changed in the meantime. Review it and try again.', { cause: 409 })
    try {
      const body = { rules: changedList(view, change), revision: view.revision }
      return await sendRules('api/v1/rules', { method: 'PUT', body })
    } catch (error) {
      if (attempt === SAVE_ATTEMPTS || statusOf(error) !== 409) throw error
    }
  }
}

/** @param {RulesView} view @param {Change} change */
function changedList(view, { name, definition, index = indexIn(view, name) }) {
  const others = view.rules.filter(rule => rule.name !== name).map(rule => rule.definition)
  return definition === undefined ? others : others.toSpliced(index, 0, definition)
}

/** A new rule belongs at the end. @param {RulesView} view @param {string | undefined} name */
function indexIn({ rules }, name) {
  const index = rules.findIndex(rule => rule.name === name)
  return index === -1 ? rules.length : index
}

/** @param {RulesView} view @param {string | undefined} name */
function definitionIn(view, name) {
  return view.rules[indexIn(view, name)]?.definition
}
