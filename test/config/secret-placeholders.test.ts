import assert from 'node:assert/strict'
import { configKeys } from '../../src/config/config-keys.ts'
import { loadConfig } from '../../src/config/load-config.ts'
import { parseConfig } from '../../src/config/parse-config.ts'

const load = (flags: Record<string, string>) =>
  loadConfig({ env: {}, flags: { 'auth.anonymous': true, ...flags } })

describe('placeholders in secrets', () => {
  /** Builds the value of each key that holds a secret. */
  const values: Readonly<Record<string, (secret: string) => string>> = {
    'admin.token': secret => secret,
    'admin.operators': secret => `alice=${secret}`,
    'admin.viewers': secret => `grafana=${secret}`,
    'auth.http.headers': secret => `X-Api-Key=${secret}`,
    'auth.http.authorize.headers': secret => `X-Api-Key=${secret}`,
    webhooks: secret =>
      JSON.stringify([{ name: 'hook', url: 'http://127.0.0.1/', events: ['node.joined'], secret }]),
  }

  for (const { path, variable, secret, items } of configKeys()) {
    if (!secret && !items.some(item => item.secret)) continue
    it(`refuses one as ${path}, and names ${variable}`, async () => {
      const valueOf = values[path] ?? assert.fail('add this key to the test')
      for (const placeholder of [
        '${T}',
        '${A_LONG_VARIABLE_NAME}',
        '${A_LONG_NAME:-default}',
        '$(A_LONG_VARIABLE_NAME)',
      ])
        await assert.rejects(load({ [path]: valueOf(placeholder) }), {
          code: 'CONFIG_INVALID',
          message: new RegExp(`1 error:\\n  ${path} .*not expanded.* set ${variable} to the real value$`),
        })
    })
  }

  it('refuses one that stands for a whole list of tokens, or is passed by an embedding program', async () => {
    await assert.rejects(load({ 'admin.operators': '${OPERATORS}' }), /set GRAPEVINE_ADMIN__OPERATORS/)
    assert.throws(
      () => parseConfig({ admin: { token: '${BROKER_ADMIN_TOKEN}' } }),
      /admin\.token: is a placeholder/,
    )
  })

  it('keeps secrets that only contain such characters, and the placeholders of HTTP authentication', async () => {
    const [token, header] = ['abc${defghijklmn}opq', 'X-Password=${password}']
    const http = { 'auth.http.url': 'http://127.0.0.1/${clientid}', 'auth.http.headers': header }
    const { config } = await load({ 'admin.token': token, ...http })
    assert.deepEqual([config.admin.token, config.auth.http.headers], [token, [header]])
  })
})
