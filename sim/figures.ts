/** Formats numbers for reports, independently of the machine's locale. */

// Reused, because sizing formats thousands of counts and creating a formatter is slow.
const WHOLE = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 })
const THREE_DIGITS = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 })

/** Formats bytes with decimal units. */
export function bytesText(bytes: number): string {
  return scaled(bytes, ['B', 'KB', 'MB', 'GB', 'TB', 'PB'])
}

export function bitsPerSecondText(bits: number): string {
  return scaled(bits, ['bit/s', 'kbit/s', 'Mbit/s', 'Gbit/s', 'Tbit/s'])
}

/** Formats a count or rate: as an integer from 100 up (16,667), otherwise with up to 3 significant digits. */
export function countText(count: number): string {
  if (count === 0) return '0'
  return (Math.abs(count) >= 100 ? WHOLE : THREE_DIGITS).format(count)
}

/** Formats a count with a noun whose plural ends in s: 1 core, 2.5 cores. */
export function quantityText(count: number, noun: string): string {
  const text = countText(count)
  return `${text} ${noun}${text === '1' ? '' : 's'}`
}

/** Formats a large count: 10M, 16.8M. */
export function millionsText(count: number): string {
  if (count >= 1e9) return `${(count / 1e9).toLocaleString('en-US', { maximumSignificantDigits: 3 })} billion`
  if (count < 1e6) return countText(count)
  return `${(count / 1e6).toLocaleString('en-US', { maximumSignificantDigits: 3 })}M`
}

export function percentText(share: number): string {
  return `${countText(share * 100)} %`
}

function scaled(value: number, units: readonly string[]): string {
  let unit = 0
  let rest = value
  while (rest >= 999.5 && unit < units.length - 1) {
    rest /= 1000
    unit++
  }
  return `${rest.toLocaleString('en-US', { maximumSignificantDigits: 3 })} ${units[unit]}`
}

export function rangeText(
  { low, high }: { readonly low: number; readonly high: number },
  factor = 1,
): string {
  return `${countText(factor * low)}–${countText(factor * high)}`
}
