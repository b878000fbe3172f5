/** Type byte of each serialized session part. WIRE.md has the layout. */
export const partKind = {
  subscription: 1,
  message: 2,
  released: 3,
  received: 4,
  will: 5,
  known: 6,
  pendingForward: 7,
  identity: 8,
  stamp: 9,
  extraGaps: 10,
  unannounced: 11,
  access: 12,
} as const

export const tailFlag = { ignoresWatermarks: 1, passed: 2, held: 4 } as const
