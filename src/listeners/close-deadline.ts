interface Closing {
  destroy(): void
}

/** Time allowed for a peer to read the last bytes and close its side. */
export const CLOSE_TIMEOUT_MS = 3000

/** Destroys a closing socket after `CLOSE_TIMEOUT_MS`, regardless of any activity on it. */
export function closeDeadline(socket: Closing): NodeJS.Timeout {
  return setTimeout(destroy, CLOSE_TIMEOUT_MS, socket).unref()
}

function destroy(socket: Closing): void {
  socket.destroy()
}
