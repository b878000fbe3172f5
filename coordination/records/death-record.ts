/** Writes the death record (`dead/…`) of an incarnation. `LeaderDeaths` reads them. */
import type { Logger } from '../../core/ports/logger.ts'
import { isAbsent } from '../store/store-calls.ts'
import { encodeRecord } from './json-record.ts'
import type { CoordinationKeys, IncarnationRef } from './keys.ts'

/** Returns the write of a death record. It has no effect if the incarnation is registered or already has one. */
export function deathWrite(keys: CoordinationKeys, { nodeId, incarnation }: IncarnationRef, atMs: number) {
  const key = keys.dead(nodeId, incarnation)
  const value = encodeRecord({ atMs, drained: false })
  const compare = [isAbsent(keys.member(nodeId, incarnation)), isAbsent(key)]
  return { key, value, compare, success: [{ type: 'put', key, value }] as const }
}

export function logDeath(logger: Logger, { nodeId, incarnation }: IncarnationRef): void {
  logger.info('recorded a node as dead: its wills will be published and its sessions will expire when due', {
    event: 'member.dead',
    nodeId,
    incarnation,
  })
}

/** Encodes the death record that a drained node writes for itself. */
export function encodeDrained(atMs: number): Uint8Array {
  return encodeRecord({ atMs, drained: true })
}
