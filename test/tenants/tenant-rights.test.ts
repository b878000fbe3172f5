import assert from 'node:assert/strict'
import { DirectoryCache } from '../../coordination/directory/directory-cache.ts'
import type { Grant } from '../../core/ports/access-policy.ts'
import { HookRules } from '../../src/auth/access-hooks.ts'
import { ClientAcl } from '../../src/auth/client-acl.ts'
import { DirectoryRules } from '../../src/auth/directory/directory-rules.ts'
import { DirectoryUsers } from '../../src/auth/directory/directory-users.ts'
import { UserListeners } from '../../src/auth/directory/user-listeners.ts'
import { DirectoryTenants } from '../../src/auth/tenants/directory-tenants.ts'
import { silentLogger } from '../support/silent-logger.ts'
import type { RuleSource } from '../../src/auth/rule-source.ts'

describe('the rights of a user that a JWT, an HTTP service or a hook authenticated', () => {
  const own = ['$tenant/acme/a', '$tenant/acme/b']
  const topics = ['a', ...own, '$tenant/beta/a', '$queue/beta:q']

  function readable(
    username: string,
    clientId: string,
    granted: Grant['rules'],
    ...sources: RuleSource[]
  ): string[] {
    const cache = new DirectoryCache()
    const tenants = new DirectoryTenants(cache, true)
    tenants.active.set('acme', {})
    const rules = new DirectoryRules(
      new DirectoryUsers(cache, tenants, new UserListeners(), undefined),
      sources,
    )
    const rights = rules.rightsOf({ username, clientId }, granted)
    return topics.filter(topic => rights?.mayRead(topic) !== false)
  }

  it('stay within its tenant', () => {
    const acl = ClientAcl.parse({ all: ['a', '$tenant/#'] }, { username: 'acme:u', clientId: 'c' })
    assert.deepEqual(readable('acme:u', '$tenant/acme/c', acl), ['$tenant/acme/a'])
    assert.deepEqual(readable('acme:u', '$tenant/acme/c', 'any'), own)
  })

  it('are empty for an unknown tenant, and for a session from before tenants were enabled', () => {
    assert.deepEqual(readable('beta:u', '$tenant/beta/c', 'any'), [])
    assert.deepEqual(readable('acme:u', 'c', 'any'), [])
  })

  it('do not cross namespaces through an authorize hook that allows everything', () => {
    const hook = new HookRules(() => true, silentLogger)
    assert.deepEqual(readable('acme:u', '$tenant/acme/c', undefined, hook), own)
    assert.deepEqual(readable('u', 'c', undefined, hook), ['a'])
  })
})
