import assert from 'node:assert/strict'
import { parseConfig } from '../../src/config/parse-config.ts'

describe('parseConfig', () => {
  it('fills in the defaults', () => {
    const config = parseConfig({ node: { id: 'a' }, auth: { anonymous: true } })
    assert.equal(config.node.id, 'a')
    assert.equal(config.mqtt.port, 1883)
  })

  it('reports invalid values and unknown keys together, naming each key', () => {
    const wrong = { node: { id: 'a b' }, mqtt: { port: 'x' }, nonsense: 1 } as unknown as object
    assert.throws(
      () => parseConfig(wrong),
      (error: Error) =>
        /node\.id/.test(error.message) && /mqtt\.port/.test(error.message) && /nonsense/.test(error.message),
    )
  })

  it('refuses a rule that adds a control character to every message, unless those are allowed', () => {
    const configWith = (action: object, allowControlCharacters = false) => ({
      auth: { anonymous: true },
      mqtt: { allowControlCharacters },
      rules: [{ name: 'r', filters: ['#'], ...action }],
    })
    for (const action of [
      { stamp: { site: 'a\n' } },
      { rewrite: 'a\t' },
      { republish: { topic: '${topic}\n' } },
    ]) {
      assert.throws(() => parseConfig(configWith(action)), /rules\.0: .*allowControlCharacters/)
      parseConfig(configWith(action, true))
    }
    parseConfig(configWith({ stamp: { site: '${topic +\n"x"}' } }))
  })

  it('requires serverReference with serverMoved', () => {
    assert.throws(
      () => parseConfig({ auth: { anonymous: true }, sessions: { serverMoved: true } }),
      /sessions\.serverReference: is required with serverMoved/,
    )
  })

  it('requires unique queue names and a separate dead-letter queue', () => {
    const declared = [{ name: 'a', deadLetters: 'a' }, { name: 'b' }, { name: 'b' }]
    assert.throws(
      () => parseConfig({ auth: { anonymous: true }, queues: { declared } }),
      /queues\.declared\.0\.deadLetters: .*another queue[^]*queues\.declared\.2\.name: duplicate queue name b/,
    )
  })

  it('accepts a configuration without users, because an authenticate hook may supply them', () => {
    assert.equal(parseConfig({}).auth.anonymous, false)
  })
})
