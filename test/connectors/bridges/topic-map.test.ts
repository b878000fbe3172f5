import assert from 'node:assert/strict'
import { TopicMap } from '../../../src/connectors/bridges/topic-map.ts'

/** An entry's filter and its prefixes on the sending and receiving side, a sent topic, and the result. */
const cases: readonly (readonly [
  filter: string,
  from: string,
  to: string,
  topic: string,
  mapped?: string,
])[] = [
  ['#', 'site/', '', 'site/$tenant/acme/a'],
  ['#', 'site/', '', 'site/$tenant/acme$/$other'],
  ['#', 'site/', '', 'site/$queue/acme:jobs/a'],
  ['#', 'site/', '', 'site/$stream/acme:jobs/a'],
  ['+/acme/#', 'site/', '', 'site/$tenant/acme/a'],
  ['#', '', '$queue/', 'acme:jobs/a'],
  ['$queue/+/a', '', '', '$queue/acme:jobs/a'],
  ['#', 'site/', '', 'site/$queue/jobs/a', '$queue/jobs/a'],
  ['#', 'site/', '$tenant/acme/', 'site/a', '$tenant/acme/a'],
  ['#', '', '$queue/acme:jobs/', 'a', '$queue/acme:jobs/a'],
  ['#', 'site/', '$tenant/', 'site/acme/a', '$tenant/acme/a'],
  ['$tenant/+/a', 'site/', '', 'site/$tenant/acme/a', '$tenant/acme/a'],
  ['$share/g/$tenant/acme/#', '', '', '$tenant/acme/a', '$tenant/acme/a'],
]

describe('TopicMap and tenants', () => {
  for (const [filter, from, to, topic, mapped] of cases)
    it(`${mapped === undefined ? 'refuses' : 'maps'} ${topic} from ${from}${filter} to ${to}${filter}`, () => {
      const map = (localPrefix: string, remotePrefix: string) =>
        new TopicMap([{ filter, localPrefix, remotePrefix, direction: 'both', qos: 1 }], true)
      assert.equal(map(to, from).toLocal(topic), mapped)
      assert.equal(map(from, to).toRemote(topic)?.topic, mapped)
    })

  it('uses a later entry that names the tenant', () => {
    const entry = { localPrefix: '', remotePrefix: 'site/', direction: 'in', qos: 1 } as const
    const map = new TopicMap(
      ['#', '$tenant/acme/#'].map(filter => ({ ...entry, filter })),
      true,
    )
    assert.equal(map.toLocal('site/$tenant/acme/a'), '$tenant/acme/a')
    assert.equal(map.toLocal('site/$tenant/beta/a'), undefined)
  })
})
