import type { UserListener, UsersChange } from '../../../core/ports/access-policy.ts'

/** The brokers of this process that apply changes to users: the node's own, and any promoted replica. */
export class UserListeners {
  readonly #listeners = new Set<UserListener>()

  /** Returns a function that removes the listener. */
  add(listener: UserListener): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  async announce(change: UsersChange): Promise<void> {
    await Promise.all(Array.from(this.#listeners, listener => listener.onUsersChanged(change)))
  }

  usernames(): Set<string> {
    const names = new Set<string>()
    for (const listener of this.#listeners) for (const name of listener.usernames()) names.add(name)
    return names
  }
}
