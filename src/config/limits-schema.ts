import { z } from 'zod'
import { limits } from '../../core/limits.ts'
import { integer, section } from '../schemas/schema-values.ts'

const most = (describedAs: string): z.ZodDefault<z.ZodInt> =>
  integer(0, 2 ** 40)
    .default(0)
    .describe(`${describedAs}; 0 for no limit`)

/** Rate limits and quotas per client, user and address. */
export const limitsSchema = section({
  publishesPerSecond: most('rate limit: messages per second that one client may publish'),
  publishBytesPerSecond: most('rate limit: bytes of PUBLISH packets per second per client'),
  publishExcess: z
    .enum(['wait', 'refuse'])
    .default('wait')
    .describe(
      'action above a publish rate limit: wait throttles the client by reading more slowly; refuse responds to MQTT 5 clients with 0x97 Quota exceeded and drops their QoS 0 messages',
    ),
  userConnectionsMax: most(
    'maximum concurrent connections per user on each worker; further ones are refused with 0x97 Quota exceeded',
  ),
  userConnectsPerSecond: most(
    'rate limit: connects per second per user; further ones are refused with 0x9F Connection rate exceeded',
  ),
  addressConnectionsMax: most(
    'maximum concurrent connections per IP address on each worker (a site behind NAT shares one address); further ones are closed',
  ),
  addressConnectsPerSecond: most(
    'rate limit: connects per second per IP address; further ones are refused with 0x9F Connection rate exceeded',
  ),
  clientConnectsPerMinute: most(
    'connects per minute after which a flapping client id is temporarily banned; reconnecting after a lost connection counts only within 0.5 s of the previous connect',
  ),
  flappingBanMs: integer(0, 86_400_000)
    .default(60_000)
    .describe(
      `how long a flapping client id is refused with 0x9F Connection rate exceeded after exceeding clientConnectsPerMinute, or ${limits.flappingConnectsPerMinuteMax} connects per minute without a pause or DISCONNECT; 0 disables the ban`,
    ),
})
