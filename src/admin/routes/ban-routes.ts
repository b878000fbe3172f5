import { banOps } from '../../schemas/admin/bans.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { refuse } from '../admin-error.ts'
import { normalized, validTarget } from './client-address.ts'

export function addBanRoutes(api: AdminApi, { bans }: NodePorts): void {
  api.serve(banOps, {
    async kick(input) {
      const target = validTarget(input)
      await bans.kick(target)
      return target
    },
    list: () => ({ bans: bans.bans() }),
    async add({ seconds, ...input }) {
      const untilMs = seconds === undefined ? undefined : bans.expiryAfter(seconds)
      const ban = { ...validTarget(input), untilMs }
      return (await bans.ban(ban)) ? ban : refuse('BANS_MAX', 'there are too many bans; lift some first')
    },
    async lift(target) {
      // The value is first tried as given, because a node of an older version may have stored a ban in IPv4-mapped form.
      for (const value of new Set([target.value, normalized(target)?.value ?? target.value]))
        if (await bans.lift({ by: target.by, value })) return target
      refuse('BAN_UNKNOWN', 'there is no such ban')
    },
  })
}
