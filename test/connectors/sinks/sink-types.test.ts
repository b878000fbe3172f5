import assert from 'node:assert/strict'
import { connectorSchema } from '../../../src/connectors/types/connector-types.ts'

const kafka = { type: 'kafka', brokers: ['k.example:9092', '[::1]:9093'], topic: 'a.b' }
const postgres = { type: 'postgres', url: 'postgresql://me%40corp@db.example:5433/iot', table: 'iot.Raw' }
const http = { type: 'http', url: 'https://example.com/in?source=a@b' }
const parse = (keys: object) => connectorSchema.safeParse({ name: 'out', filters: ['#'], ...keys })

describe('sink definitions', () => {
  it('are unchanged when they are parsed a second time', () => {
    for (const keys of [kafka, { ...postgres, tls: {} }, http]) {
      const { data } = parse(keys)
      assert.ok(data, keys.type)
      assert.deepEqual(parse(data).data, data)
    }
  })

  it('are refused if they contain a password, which the error does not quote', () => {
    for (const keys of [
      { ...postgres, url: 'postgres://me:hunter2@db/iot' },
      { ...postgres, url: 'postgres://me@db/iot?password=hunter2' },
      { ...http, url: 'HTTPS://me:hunter2@example.com/' },
      { ...kafka, username: 'me', password: 'hunter2' },
      { ...kafka, brokers: ['me:hunter2@k:9092'] },
    ]) {
      const { error } = parse(keys)
      assert.ok(error, JSON.stringify(keys))
      assert.doesNotMatch(error.message, /hunter2/)
    }
  })

  it('are refused if a key is invalid, and the error names that key', () => {
    for (const [path, keys] of [
      ['table', { ...postgres, table: 'a"; DROP TABLE b' }],
      ['url', { ...postgres, url: 'postgres://%zz@db/iot' }],
      ['url', { ...postgres, url: 'postgres://me@db/iot?sslmode=allow' }],
      ['url', { ...postgres, url: 'postgres://me@db/iot?sslmode=prefer', tls: {} }],
      ['url', { ...postgres, url: 'postgres://me@db,/iot' }],
      ['url', { ...postgres, url: 'postgres://me@db/iot?sslmode=disable', tls: {} }],
      ['brokers.0', { ...kafka, brokers: ['k:70000'] }],
      ['passwordFile', { ...kafka, username: 'me' }],
      ['tls', { ...kafka, tls: { certFile: 'client.crt' } }],
      ['secretFile', { ...http, secretFile: '../key' }],
    ] as const)
      assert.equal(parse(keys).error?.issues[0]?.path.join('.'), path)
  })
})
