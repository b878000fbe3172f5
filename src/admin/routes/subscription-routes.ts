import { subscriptionFault } from '../../../core/subscription-template.ts'
import type { NodeControl } from '../../schemas/admin/node-control.ts'
import { subscriptionOps } from '../../schemas/admin/subscriptions.ts'
import type { AdminApi } from '../admin-api.ts'
import { checkTopic, refuse } from '../admin-error.ts'
import { askOwner, REFUSALS } from './session-routes.ts'

export function addSubscriptionRoutes(api: AdminApi, { control }: { readonly control: NodeControl }): void {
  api.serve(subscriptionOps, {
    async subscribe(wanted, request) {
      checkTopic('filter', subscriptionFault(wanted.filter))
      if (/\$\{(clientid|username)\}/.test(wanted.filter))
        refuse('BAD_REQUEST', 'placeholders are filled only in sessions.autoSubscribe; write the name itself')
      const outcome = await control.clients.subscribe(wanted)
      if (outcome === 'unconfirmed')
        refuse(
          'MEMBER_SILENT',
          'the subscription is stored, but a member has not confirmed its route; check grapevine nodes, then repeat the request',
        )
      if (typeof outcome === 'string') refuse(...REFUSALS[outcome])
      if ('refused' in outcome) refuse('SUBSCRIPTION_REFUSED', outcome.refused)
      return 'owner' in outcome
        ? askOwner(outcome.owner, subscriptionOps.subscribe, wanted, request)
        : { ...wanted, ...outcome }
    },
  })
}
