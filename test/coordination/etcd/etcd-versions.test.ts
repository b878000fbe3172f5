import assert from 'node:assert/strict'
import { faultsOfVersion, isSupportedVersion } from '../../../coordination/etcd/etcd-versions.ts'

describe('isSupportedVersion', () => {
  it('accepts 3.4 and later', () => {
    const versions = [
      '2.3.8',
      '3.3.27',
      '3.4.0',
      '3.4.23',
      '3.5.9',
      '3.10.0',
      '4.0.0',
      '3.6.0-alpha.0',
      'strange',
    ]
    assert.deepEqual(versions.map(isSupportedVersion), [
      false,
      false,
      true,
      true,
      true,
      true,
      true,
      true,
      false,
    ])
  })
})

describe('faultsOfVersion', () => {
  it('names the bugs of an affected release and the patch release that fixes each', () => {
    const faults = ['3.4.19', '3.5.6'].flatMap(faultsOfVersion)
    assert.match(faults[0] ?? '', /refuse even deletes.*NOSPACE.*3\.4\.20 or later/)
    assert.match(faults[1] ?? '', /refuse even deletes.*NOSPACE.*3\.5\.7 or later/)
    assert.equal(faults.length, 2)
    assert.match(faultsOfVersion('3.5.2').join('\n'), /different data after a crash.*3\.5\.3 or later/)
  })

  it('reports nothing for fixed releases', () => {
    const good = ['3.4.20', '3.4.42', '3.5.7', '3.5.36', '3.6.0', '3.6.17', '3.7.4', '4.0.0']
    assert.deepEqual(good.flatMap(faultsOfVersion), [])
  })
})
