import assert from 'node:assert/strict'
import { withoutPayloadExcerpts } from '../../src/admin/routes/payload-excerpts.ts'
import { runCli } from '../cli/run-cli.ts'
import { eventually } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'

const [OPERATOR, VIEWER] = ['the-token-of-an-operator', 'the-token-of-a-viewer']
const SECRET = 'code4711'

describe('payloads and viewers', function () {
  this.timeout(120_000)
  let mesh: RealMesh

  async function read(token: string, path: string): Promise<string> {
    const headers = { authorization: `Bearer ${token}` }
    const response = await fetch(mesh.node(0).adminUrl + path, { headers })
    const text = await response.text()
    assert.equal(response.status, 200, text)
    return text
  }

  before(async () => {
    mesh = await RealMesh.start({
      nodeIds: ['node-0', 'node-1'],
      store: 'shared',
      config: {
        admin: { port: 0, token: OPERATOR, viewers: [`wall=${VIEWER}`] },
        queues: { declared: [{ name: 'doors', filters: ['doors/#'] }] },
        rules: [{ name: 'lookup', filters: ['keys'], where: 'json[json.key] == 1', drop: true }],
      },
    })
    const client = await mesh.connect(1, 'backend')
    await client.publishAsync('doors/1', SECRET, { qos: 1, retain: true })
    // An MQTT 3 client is disconnected with the rule's error, which names the missing key.
    const sensor = await RawClient.open(Number(mesh.node(1).mqttAddress.split(':')[1]), 4)
    await sensor.connect({ clientId: 'sensor' })
    sensor.publish('keys', JSON.stringify({ key: SECRET }), { qos: 1, messageId: 1 })
  })
  after(() => mesh.close())

  for (const route of [
    'retained/message?topic=doors/1',
    'queues/doors/messages',
    'rules',
    'history?clientId=sensor',
  ])
    it(`only an operator sees a payload in ${route}`, async () => {
      for (const prefix of ['', '/nodes/node-1']) {
        const path = `${prefix}/api/v1/${route}`
        await eventually(async () => assert((await read(OPERATOR, path)).includes(SECRET)))
        assert(!(await read(VIEWER, path)).includes(SECRET), path)
      }
    })

  it('tells a viewer why a retained payload is missing', async () => {
    const admin = ['--admin', mesh.node(0).adminUrl, '--token', VIEWER]
    assert.match(
      (await runCli(['retained', 'show', 'doors/1', ...admin])).stdout,
      /requires an operator token/,
    )
  })
})

describe('withoutPayloadExcerpts', () => {
  it("hides the values in a connector's errors", () => {
    for (const text of [
      `cannot map a message: json[json.key]: No such key: ${SECRET}`,
      `db:5432/app: invalid input syntax for type integer: "${SECRET}" (SQLSTATE 22P02)`,
      `db:5432/app: column celsius: ${SECRET} is not a number`,
      `partition 0, offset 1: rejected by the rule lookup: No such key: ${SECRET}`,
    ])
      assert.match(withoutPayloadExcerpts(text), /^[^"]*: \[redacted\]( \(SQLSTATE \w+\))?$/)
  })

  it('keeps errors that no message has caused', () => {
    for (const text of [
      'db:5432/app: ECONNREFUSED',
      'db:5432/app: relation "t" does not exist (SQLSTATE 42P01)',
    ])
      assert.equal(withoutPayloadExcerpts(text), text)
  })
})
