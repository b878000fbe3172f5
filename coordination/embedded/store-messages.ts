import type { ErrorCode } from '../../core/errors.ts'
import type {
  CoordinationEntry,
  CoordinationEvent,
  CoordinationStore,
} from '../../core/ports/coordination-store.ts'

/** The store methods with one request and one response. */
export type StoreCall = Exclude<keyof CoordinationStore, 'watch' | 'close' | 'transactAtOnce'>

/** A request to a store hosted by another process. The client chooses the ids. */
export type StoreRequest =
  | {
      readonly [Call in StoreCall]: {
        readonly id: number
        readonly call: Call
        readonly parameters: Parameters<CoordinationStore[Call]>
      }
    }[StoreCall]
  | { readonly id: number; readonly call: 'watch'; readonly prefix: string }
  | { readonly id: number; readonly call: 'unwatch' }

/** The error with which a call was rejected. */
export interface StoreFault {
  readonly code: ErrorCode | undefined
  readonly message: string
  readonly isRefusal: boolean
}

export type StoreAnswer = { readonly id: number } & (
  | { readonly value: unknown }
  | { readonly fault: StoreFault }
  | { readonly events: readonly CoordinationEvent[]; readonly revision: number }
  | { readonly reset: readonly CoordinationEntry[]; readonly revision: number }
)
