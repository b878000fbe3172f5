/**
 * True if the whole text is a variable reference that a shell, Compose or Kubernetes was meant to expand: `${NAME}`, `${NAME:-default}` or
 * `$(NAME)`. As a secret, such a text can be guessed.
 */
export function isPlaceholder(text: string): boolean {
  return /^\$(\{[A-Za-z_][^{}]*\}|\([A-Za-z_]\w*\))$/.test(text.trim())
}

/** The reason for refusing a secret file whose contents satisfy `isPlaceholder`. */
export const PLACEHOLDER_IN_FILE = 'it contains an unexpanded variable reference; write the secret itself'
