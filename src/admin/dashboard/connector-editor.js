// @ts-check
/** @import { ConnectorsView, ConnectorView } from '../../schemas/admin/connectors.ts' */
import { confirmed } from './actions.js'
import { goToItem } from './address.js'
import { ask } from './api.js'
import { element } from './dom.js'
import { nameInput, openEditor } from './editor.js'
import { JsonField } from './json-text.js'

/** @typedef {Record<string, unknown>} Definition */

const filters = ['example/#']
const brokers = ['kafka.example:9092']
const urls = ['mqtts://broker.example']
const EXAMPLES = {
  http: { type: 'http', filters, url: 'https://ingest.example/mqtt' },
  kafka: { type: 'kafka', filters, brokers, topic: 'telemetry' },
  'kafka-source': { type: 'kafka-source', brokers, topics: ['commands'], mqttTopic: 'example/${key}' },
  postgres: { type: 'postgres', filters, url: 'postgres://grapevine@db.example/iot', table: 'messages' },
  mqtt: { type: 'mqtt', urls, topics: [{ filter: 'example/#', direction: 'out' }] },
  link: { type: 'link', filters, urls },
  delay: { type: 'delay', messagesMax: 100_000 },
}
const HINT =
  'Keys such as passwordFile name a secret file in node.secretsDir. Leave [redacted] in place to keep a hidden value. ' +
  'A saved definition takes precedence over configuration files.'

export async function loadConnectors() {
  /** @type {ConnectorsView} */
  const { connectors } = await ask('api/v1/connectors?redact=true')
  return connectors
}

/** @param {string} [connectorName] Undefined for a new connector. */
export async function editConnector(connectorName) {
  const name = nameInput(connectorName)
  const load = async () => {
    const found = (await loadConnectors()).find(connector => connector.name === name.value)
    return found && { definition: found.definition, id: found.id, revision: found.revision }
  }
  const original = await load()
  const text = new JsonField(
    'Definition, as JSON',
    original ? draftOf(original.definition) : EXAMPLES.http,
    14,
  )
  openEditor({
    noun: 'connector',
    original,
    name,
    fields: [
      original ? '' : text.exampleMenu('Example', EXAMPLES),
      text.place,
      element('p', { class: 'faint' }, HINT),
    ],
    async save(base) {
      const definition = text.readNamed(name.value)
      await confirmDestination(
        definition,
        [original, base].flatMap(one => one?.definition ?? []),
      )
      const body = { definition, id: base ? base.id : null, revision: base?.revision, redact: true }
      await ask(`api/v1/connectors/${encodeURIComponent(name.value)}`, { method: 'PUT', body })
      goToItem('connectors', name.value)
    },
    load,
    versionOf: ({ id, revision }) => `${id} ${revision}`,
  })
}

/** Leaves out a bridge's `filters`, which are derived from its `topics`. @param {ConnectorView['definition']} definition */
function draftOf(definition) {
  return { ...definition, name: undefined, ...(definition.type === 'mqtt' && { filters: undefined }) }
}

/**
 * Throws unless the operator agrees to use secret files with a changed destination.
 *
 * @param {Definition} draft
 * @param {Definition[]} earlier
 */
async function confirmDestination(draft, earlier) {
  const files = secretFilesOf(draft)
  if (files.length === 0 || earlier.every(one => destinationOf(one) === destinationOf(draft))) return
  const question = `The destination or its security settings have changed. Use the secret files (${files.join(', ')}) with this destination?`
  if (!(await confirmed(question, 'Use the secrets', addressOf(draft))))
    throw new Error('Not saved. Restore the destination, or remove the secret files from the definition.')
}

/** @param {Definition} definition */
function addressOf({ url, urls, brokers }) {
  return [url ?? urls ?? brokers].flat().join(', ')
}

/** Includes the keys that decide who can read a secret in transit. @param {Definition} definition */
function destinationOf(definition) {
  const { tls, saslMechanism, headers } = definition
  const host = Object.entries(headers ?? {}).filter(([name]) => /^host$/i.test(name))
  return JSON.stringify([addressOf(definition), tls, saslMechanism, host])
}

/** @param {Definition} definition */
function secretFilesOf({ passwordFile, secretFile, authorizationFile, headerFiles, tls }) {
  const { keyFile } = /** @type {Definition} */ (tls ?? {})
  const ofHeaders = Object.values(/** @type {Definition} */ (headerFiles ?? {}))
  return [passwordFile, secretFile, authorizationFile, keyFile, ...ofHeaders].filter(
    file => typeof file === 'string',
  )
}
