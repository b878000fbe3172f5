/** How the nodes on one machine find and authenticate each other. */
export interface SiblingOptions {
  /** Directory for the sockets; created if missing. */
  readonly directory: string
  /** Shared secret of at least 32 characters, regenerated each time the group of nodes starts. */
  readonly secret: string
}
