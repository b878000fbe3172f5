import type { UserControl } from '../../../core/ports/operator/users.ts'
import { RoleEditor, UserEditor } from '../../auth/directory/record-editors.ts'
import { givenSources } from '../../config/listener-rules.ts'
import { findReferences } from '../../directory/name-references.ts'
import type { OpenBroker } from './open-broker.ts'
import type { Startup } from './startup.ts'
import type { UserStores } from './user-stores.ts'
import { TenantEditor } from '../../auth/tenants/tenant-editor.ts'

/** Returns the directory's interface for the admin API. Loads the directory first, because that API opens before the broker starts. */
export async function openDirectory(
  startup: Startup,
  { rows, tenants }: UserStores,
  opened: OpenBroker,
): Promise<UserControl> {
  const { config, closers } = startup
  const { records: directory, census } = opened.directory
  await opened.directory.load()
  rows?.start()
  closers.add(() => rows?.close())
  const sources = {
    broker: { ...opened.broker.features, mqtt: opened.broker.mqtt },
    directory: directory.cache,
    configuredQueues: config.queues.declared.map(({ name }) => name),
    externalSources: externalSourcesOf(startup),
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

function externalSourcesOf({ config, hooks }: Startup): string[] {
  const { jwt, postgres, http } = givenSources(config)
  const listeners = [config.mqtt, ...config.mqtt.listeners]
  const sources = {
    'auth.jwt': jwt,
    'auth.postgres': postgres,
    'auth.http': http,
    'tls.clientCaFile': listeners.find(({ tls }) => tls?.clientCaFile !== undefined),
    'the authenticate hook': hooks.access.authenticate,
  }
  return Object.entries(sources).flatMap(([name, given]) => (given === undefined ? [] : name))
}
