import { hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { pathToFileURL } from 'node:url'
import { configError, errorMessage, GrapevineError } from '../../core/errors.ts'
import { webhookEvents } from '../../core/ports/operator/node-events.ts'
import { publishFilter } from '../rules/pipeline/rule-schema.ts'
import type { Hooks } from './hooks-api.ts'

const FUNCTIONS = ['authenticate', 'authorize', 'onPublish', 'start', 'stop']
const KEYS = [...FUNCTIONS, 'publishFilters', 'events']

/** Imports `hooks.file`. `digest` covers only that file, not its imports. Rejects with CONFIG_INVALID. */
export async function importHooks(file: string): Promise<{ readonly hooks: Hooks; readonly digest: string }> {
  try {
    const digest = hash('sha256', await readFile(file))
    const module = (await import(pathToFileURL(file).href)) as Record<string, unknown>
    if (typeof module['default'] !== 'object' || module['default'] === null)
      throw new Error('its default export must be an object')
    return { hooks: module['default'], digest }
  } catch (cause) {
    throw new GrapevineError('CONFIG_INVALID', `hooks.file: cannot load ${file}: ${errorMessage(cause)}`, {
      cause,
    })
  }
}

/** Throws CONFIG_INVALID. An unknown key is an error, because a misspelled `authorize` would otherwise allow everything. */
export function checkHooks(hooks: Hooks): void {
  const refuse = (fault: string): never => {
    throw configError(`hooks: ${fault}`)
  }
  for (const [key, value] of Object.entries(hooks)) {
    if (!KEYS.includes(key)) refuse(`unknown key ${key}; valid keys are ${KEYS.join(', ')}`)
    if (FUNCTIONS.includes(key) && value !== undefined && typeof value !== 'function')
      refuse(`${key} must be a function`)
  }
  const { onPublish, publishFilters, events = {} } = hooks
  if ((onPublish === undefined) !== (publishFilters === undefined))
    refuse('onPublish and publishFilters go together')
  if (!publishFilter.array().min(1).optional().safeParse(publishFilters).success)
    refuse('publishFilters must be a list of topic filters outside $SYS, $share and $tenant')
  for (const [name, listener] of Object.entries(events))
    if (!webhookEvents.some(event => event === name) || typeof listener !== 'function')
      refuse(`events.${name}: expected a function under one of ${webhookEvents.join(', ')}`)
}
