/**
 * Lets a busy cluster with workers use relays at any size, because a small machine cannot run `relayMembersMin` busy members. Only the
 * measured brokers and the threads that simulate them load this module.
 */
import { limits } from '../../../core/limits.ts'

Object.assign(limits, { relayMembersMin: 0 })
