/** Prepares the payloads of an HTTP sink with `format: lines`. */
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { literalText, type PayloadTemplate } from '../../rules/pipeline/template.ts'

/** The write endpoints of InfluxDB 1, 2 and 3. */
const INFLUX_PATH = /\/(write|api\/v3\/write_lp)$/
/** Nanoseconds per unit, for the values of the parameter `precision`. Which of them an endpoint takes depends on the server's version. */
const UNITS_NS = new Map([
  ...['', 'auto', 'n', 'ns', 'nanosecond'].map(name => [name, 1n] as const),
  ...['u', 'us', 'microsecond'].map(name => [name, 1000n] as const),
  ...['ms', 'millisecond'].map(name => [name, 1_000_000n] as const),
  ...['s', 'second'].map(name => [name, 1_000_000_000n] as const),
  ['m', 60_000_000_000n],
  ['h', 3_600_000_000_000n],
])

/** The grammar of line protocol: a series, fields, and an optional time. */
const SERIES = String.raw`^ *(?![#{])(?:[^ \\]|\\.)+ +`
const FIELD_KEY = String.raw`(?:[^ ,=\\]|\\.)+=`
const OPEN_STRING = String.raw`"(?:[^"\\]|\\.)*`
const FIELD = String.raw`${FIELD_KEY}(?:${OPEN_STRING}"|[\w.+-]+)`
const POINT_WITHOUT_TIME = new RegExp(`${SERIES}(?:${FIELD},)*${FIELD} *$`)
const POINT_WITH_OPEN_STRING = new RegExp(`${SERIES}(?:${FIELD},)*${FIELD_KEY}${OPEN_STRING}$`)

/** Returns the value of `precision` if the URL is one of InfluxDB. */
function precisionOf(url: string): string | undefined {
  const parsed = URL.parse(url)
  if (parsed === null || !INFLUX_PATH.test(parsed.pathname)) return undefined
  return parsed.searchParams.get('precision') ?? ''
}

/** Without the unit, no time could be added to a point, and the points of a batch would overwrite each other. */
export function precisionFault(url: string): string | undefined {
  if (UNITS_NS.has(precisionOf(url) ?? '')) return undefined
  return 'unknown precision; expected ns, us (u for InfluxDB 1.x), ms or s'
}

export class LineFormat {
  /** The unit of the receiver's timestamps; undefined unless the lines are line protocol. */
  readonly #unitNs: bigint | undefined
  /** A value in a template must not add lines, and the line breaks in a JSON document do not separate records. */
  readonly #linesMax: number

  constructor(url: string, template: PayloadTemplate = '${text}') {
    // A definition that an earlier release has stored was not checked.
    const fault = precisionFault(url)
    if (fault !== undefined) throw new Error(`url: ${fault}`)
    const precision = precisionOf(url)
    this.#unitNs = precision === undefined ? undefined : UNITS_NS.get(precision)
    if (typeof template !== 'string') this.#linesMax = 1
    else if (this.#unitNs !== undefined && template.trim() === '${text}') this.#linesMax = Infinity
    else this.#linesMax = linesOf(literalText(template)).length
  }

  /** Returns the lines of one message, without a final line break. Throws if they could affect another record. */
  encode(payload: Uint8Array, enqueuedUs: number): Uint8Array {
    // Latin-1 preserves every byte.
    const lines = linesOf(asBuffer(payload).toString('latin1'))
    if (lines.length > this.#linesMax || lines.some(line => line.includes('\r')))
      throw new Error('the line contains a line break')
    const unitNs = this.#unitNs
    const records = unitNs === undefined ? lines : lines.map(line => this.#point(line, enqueuedUs, unitNs))
    return Buffer.from(records.join('\n'), 'latin1')
  }

  /**
   * Adds a missing time. InfluxDB would use the time of the request, so the points of one series in a batch would overwrite each other.
   * It also stores the valid points of a batch that it refuses, so each retry would store them again.
   */
  #point(line: string, enqueuedUs: number, unitNs: bigint): string {
    if (line.endsWith('\\') || POINT_WITH_OPEN_STRING.test(line))
      throw new Error('the line ends within a string or an escape, so it would run into the next one')
    if (!POINT_WITHOUT_TIME.test(line)) return line
    return `${line.trimEnd()} ${(BigInt(enqueuedUs) * 1000n) / unitNs}`
  }
}

function linesOf(text: string): string[] {
  return text.split(/\r?\n|\r$/).filter(line => line !== '')
}
