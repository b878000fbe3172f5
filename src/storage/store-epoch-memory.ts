import { errorMessage } from '../../core/errors.ts'
import { isInteger, isObject, isString, listOf, tryParseJson } from '../../core/json-value.ts'
import { partialFormat } from '../../core/json-format.ts'
import type { EpochMark, EpochMemory, OwnerClaims } from '../../core/ports/storage/epoch-memory.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { Store } from '../../core/ports/storage/store.ts'
import { EPOCH_KEY } from './integrity/row-kinds.ts'
import { corrupt, sealBody, unsealBody } from './record-seal.ts'

/** First byte of a record from an early build, which wrote plain JSON without the checksummed envelope. */
const UNSEALED = '{'.charCodeAt(0)

const markFormat = partialFormat<EpochMark>({ resizeNumber: 'growth' })
const isOwnerClaims = listOf(isOwnerClaim)

/**
 * Stores the `EpochMark` (the coordination store's last known epoch and revision, and related state) as JSON in one checksummed record.
 */
export function storeEpochMemory(store: Store, logger: Logger): EpochMemory {
  return {
    /** Throws `GrapevineError` STORE_CORRUPT if the record is corrupt. */
    async load(): Promise<EpochMark | undefined> {
      const value = await store.get(EPOCH_KEY)
      if (value === undefined) return undefined
      const mark = parse(value[0] === UNSEALED ? value : unsealBody(EPOCH_KEY, value, 'coordination mark'))
      const { epoch, revision, lastClaim, claimedEpoch, owners, title, resizeNumber } = mark
      const counts = [
        epoch,
        revision,
        lastClaim?.revision ?? 0,
        claimedEpoch ?? 0,
        title?.epoch ?? 0,
        title?.generation ?? 0,
        resizeNumber ?? 0,
      ]
      const isMark = counts.every(Number.isSafeInteger)
      if (!isMark || epoch === undefined || revision === undefined || !isOwnerClaims(owners ?? [])) {
        throw corrupt(EPOCH_KEY, 'it is not a valid coordination epoch record')
      }
      return {
        epoch,
        revision,
        ...(lastClaim === undefined ? {} : { lastClaim }),
        ...(claimedEpoch === undefined ? {} : { claimedEpoch }),
        ...(owners === undefined ? {} : { owners }),
        ...(title === undefined ? {} : { title }),
        ...(resizeNumber === undefined ? {} : { resizeNumber }),
      }
    },

    save(mark: EpochMark): void {
      const body = new TextEncoder().encode(JSON.stringify(markFormat.toJson(mark)))
      try {
        store.append([{ type: 'put', key: EPOCH_KEY, value: sealBody(EPOCH_KEY, 'coordination mark', body) }])
      } catch (error) {
        // Safe to ignore: a failed store already stops acknowledgements, and `EpochMemory.load` may return an earlier value anyway.
        logger.debug('could not store the coordination epoch', {
          event: 'coordination.epoch-save-failed',
          reason: errorMessage(error),
        })
      }
    },
  }
}

function isOwnerClaim(value: unknown): value is OwnerClaims[number] {
  return Array.isArray(value) && value.length === 2 && isString(value[0]) && isInteger(value[1])
}

function parse(json: Uint8Array): Partial<EpochMark> {
  const fields = tryParseJson(new TextDecoder().decode(json))
  return isObject(fields) ? markFormat.fromJson(fields) : {}
}
