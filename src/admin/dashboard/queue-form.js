// @ts-check
/** @import { QueuesView } from '../../schemas/admin/queues.ts' */
import { confirmed, submitted } from './actions.js'
import { goToItem } from './address.js'
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { element, messageOf } from './dom.js'

/** Valid in a topic filter, but more often a separator or a slip. */
const DOUBTFUL = /,|^\s|\s$/

/** The form that creates a durable queue. */
export function queueForm() {
  const name = element('input', { required: true, autocomplete: 'off' })
  const filters = element('textarea', { rows: 2, spellcheck: 'false' })
  const deadLetters = element('input', { autocomplete: 'off' })
  const ordered = element('input', { type: 'checkbox' })
  const partitions = element('input', { type: 'number', min: '1', max: '64', value: '1' })

  async function create() {
    const queue = name.value
    const body = {
      filters: filters.value.split('\n').filter(line => line.trim() !== ''),
      ordered: ordered.checked,
      partitions: Number(partitions.value),
      ...(deadLetters.value === '' ? {} : { deadLetters: deadLetters.value }),
    }
    if (body.deadLetters !== undefined) await checkExists(body.deadLetters)
    const question = 'Each line is one filter, including its commas and spaces. Use this filter as it is?'
    for (const filter of body.filters)
      if (DOUBTFUL.test(filter) && !(await confirmed(question, 'Use it', filter))) return
    await ask(`api/v1/queues/${encodeURIComponent(queue)}`, { method: 'PUT', body }).catch(
      (/** @type {unknown} */ error) => {
        throw new Error(
          messageOf(error).replace(/filters\.(\d+)/g, (_, index) => `"${body.filters[Number(index)]}"`),
        )
      },
    )
    form.reset()
    if (form.isConnected) goToItem('queues', queue)
  }

  const form = element(
    'form',
    { onsubmit: submitted(create) },
    operatorControls(
      element(
        'div',
        { class: 'line' },
        element('label', { class: 'grow' }, 'Name', name),
        element('label', {}, 'Dead-letter queue (optional)', deadLetters),
        element('label', {}, 'Partitions', partitions),
        element('label', { class: 'check' }, ordered, 'Ordered by key'),
      ),
      element('label', {}, 'Topic filters, one per line', filters),
      element('p', {}, element('button', {}, 'Create')),
    ),
  )
  return form
}

/**
 * The API accepts any name, and the first dead letter creates that queue. In a form, an unknown name is more likely a slip. @param {string}
 * name
 */
async function checkExists(name) {
  /** @type {QueuesView} */
  const { queues } = await ask('api/v1/queues')
  if (!queues.some(queue => queue.name === name))
    throw new Error(
      `There is no queue ${name}. Create it first, or leave the dead-letter queue empty to use the default one.`,
    )
}
