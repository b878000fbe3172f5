export function mibText(bytes: number): string {
  return `${Math.round(bytes / 2 ** 20)} MiB`
}
