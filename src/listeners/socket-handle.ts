import type { Socket } from 'node:net'

/** What Node has below a socket. It is not documented, and the only way to its number, and to stop reading without losing what has come. */
export interface SocketHandle {
  readonly fd: number
  reading: boolean
  readStop(): number
  close(): void
}

/** Undefined: the socket is closed, or was given away. */
export function handleOf(socket: Socket): SocketHandle | undefined {
  return (socket as unknown as { readonly _handle: SocketHandle | null })._handle ?? undefined
}

/** Nothing more is taken from the socket. `pause` takes what is on its way, and then nobody has it. */
export function stopReading(socket: Socket): void {
  const handle = handleOf(socket)
  if (handle === undefined) return
  handle.reading = false
  handle.readStop()
}
