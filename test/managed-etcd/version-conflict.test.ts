import assert from 'node:assert/strict'
import { versionConflict } from '../../coordination/etcd/etcd-versions.ts'

describe('versionConflict', () => {
  for (const [own, running, cluster, advice] of [
    ['3.6.17', [], undefined, undefined],
    ['3.5.36', ['3.4.23'], '3.4.0', undefined],
    ['3.4.23', ['3.5.36', '3.5.36'], '3.4.0', undefined],
    ['3.10.0', ['3.9.2'], '3.9.0', undefined],
    ['3.6.17', ['3.4.23'], '3.4.0', '3.4 or 3.5 on this voter'],
    ['3.6.17', ['3.4.23'], undefined, '3.4 or 3.5 on this voter'],
    ['3.6.17', ['3.5.36'], '3.4.0', '3.4 or 3.5 on this voter'],
    ['3.7.5', [], '3.5.0', '3.5 or 3.6 on this voter'],
    ['3.5.36', ['3.6.17'], '3.6.0', '3.6 or 3.7 on this voter'],
    ['4.6.0', ['3.6.17'], '3.6.0', '3.6 or 3.7 on this voter'],
    ['3.4.23', ['3.6.17'], '3.4.0', '3.5 on this voter'],
    ['3.4.23', ['3.7.5'], '3.4.0', '3.5 on every voter'],
  ] as const)
    it(`${advice === undefined ? 'accepts' : 'refuses'} ${own} beside [${running.join()}] at cluster version ${cluster}`, () => {
      assert.equal(versionConflict(own, running, cluster)?.split('; install etcd ')[1], advice)
    })
})
