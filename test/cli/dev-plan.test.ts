import assert from 'node:assert/strict'
import { planNodes } from '../../cli/dev/dev-plan.ts'
import { parseConfig } from '../../src/config/parse-config.ts'

const plan = (count: number, input: Parameters<typeof parseConfig>[0]) =>
  planNodes(parseConfig({ auth: { anonymous: true }, ...input }), count, '/data')

describe('planNodes', () => {
  it('assigns consecutive ports to each listener across the nodes', () => {
    const nodes = plan(3, {
      mqtt: {
        port: 1000,
        tls: { port: 1010, certFile: 'a', keyFile: 'b' },
        ws: { port: 1020 },
        wss: { port: 1030 },
        listeners: [{ name: 'inside', port: 1060 }],
      },
      mesh: { port: 1040 },
      admin: { port: 1050 },
    })
    const ports = nodes.map(({ mqtt, mesh, admin }) =>
      [mqtt, mqtt.tls, mqtt.ws, mqtt.wss, mesh, admin, ...mqtt.listeners].map(({ port }) => port),
    )
    assert.deepEqual(ports, [
      [1000, 1010, 1020, 1030, 1040, 1050, 1060],
      [1001, 1011, 1021, 1031, 1041, 1051, 1061],
      [1002, 1012, 1022, 1032, 1042, 1052, 1062],
    ])
  })

  it('keeps port 0, and leaves unconfigured listeners disabled', () => {
    const [, second] = plan(2, { mqtt: { port: 0, ws: { port: 0 } } })
    assert.deepEqual([second?.mqtt.port, second?.mqtt.ws.port, second?.mqtt.tls.port], [0, 0, undefined])
  })

  it('reports port collisions and out-of-range ports in one error', () => {
    assert.throws(() => plan(3, { mqtt: { port: 1000, ws: { port: 1002 } }, admin: { port: 65_534 } }), {
      code: 'CONFIG_INVALID',
      message: new RegExp(
        [
          'the ports of 3 nodes do not fit:',
          '  mqtt.port of node-2 would be 1002, the same as mqtt.ws.port of node-0; choose ranges that do not overlap',
          '  admin.port of node-2 would be 65536, above 65535; choose a lower first port',
        ].join('\n'),
      ),
    })
  })
})
