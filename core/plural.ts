/** Formats a count with its noun, such as `1 session` or `2 sessions`. */
export function counted(count: number, singular: string, plural = `${singular}s`): string {
  return `${count} ${count === 1 ? singular : plural}`
}
