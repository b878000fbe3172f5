import type { RetainedPayloads } from '../../core/ports/retained.ts'

/** Payload placement for a node that stores every retained payload locally, whatever its size. */
export const payloadsHere: RetainedPayloads = {
  keepsHere: () => true,
  lacksHolders: () => false,
  changed() {},
  passing() {},
  fetch: (_entry, done) => done(undefined),
}
