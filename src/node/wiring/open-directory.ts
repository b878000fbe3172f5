import type { UserControl } from '../../../core/ports/operator/users.ts'
import { RoleEditor, UserEditor } from '../../auth/directory/record-editors.ts'
import { givenSources } from '../../config/listener-rules.ts'
import { findReferences } from '../directory/name-references.ts'
import type { OpenBroker } from './open-broker.ts'
import type { Startup } from './startup.ts'
import type { UserStores } from './user-stores.ts'
import { TenantEditor } from '../../auth/tenants/tenant-editor.ts'

/** Returns the directory's interface for the admin API. Loads the directory first, because that API opens before the broker starts. */
export async function openDirectory(
  { config, closers }: Startup,
  { rows, tenants }: UserStores,
  opened: OpenBroker,
): Promise<UserControl> {
  const { records: directory, census } = opened.directory
  await opened.directory.load()
  rows?.start()
  closers.add(() => rows?.close())
  const given = givenSources(config)
  const sources = {
    broker: opened.broker,
    directory: directory.cache,
    configuredQueues: config.queues.declared.map(({ name }) => name),
    externalSources: (['jwt', 'postgres', 'http'] as const)
      .filter(name => given[name] !== undefined)
      .map(name => `auth.${name}`),
    database: rows,
  }
  return {
    directory,
    isEnabled: config.auth.directory,
    users: new UserEditor(directory),
    roles: new RoleEditor(directory),
    tenants: {
      editor: new TenantEditor(directory, tenants),
      census,
      isEnforced: () => tenants.isEnforced,
      findToken: text => tenants.findToken(text),
    },
    referencesTo: (kind, name) => findReferences(sources, kind, name),
    hasPostgres: rows !== undefined,
    notify: notice => opened.directory.notify(notice),
    memberIds: () => opened.directory.memberIds(),
  }
}
