/** Prepares the payloads of an HTTP sink with `format: lines`. */
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { literalText, type PayloadTemplate } from '../../rules/pipeline/template.ts'

/** The write endpoints of InfluxDB 3, 2 and 1, each with the nanoseconds per unit for the values of its parameter `precision`. */
const INFLUX_ENDPOINTS: readonly [path: string, units: Readonly<Record<string, number>>][] = [
  ['/api/v3/write_lp', { auto: 1, nanosecond: 1, microsecond: 1e3, millisecond: 1e6, second: 1e9 }],
  ['/api/v2/write', { ns: 1, us: 1e3, ms: 1e6, s: 1e9 }],
  ['/write', { n: 1, ns: 1, u: 1e3, ms: 1e6, s: 1e9, m: 60e9, h: 3600e9 }],
]

/** The grammar of line protocol: a series, fields, and an optional time. */
const SERIES = String.raw`^ *(?![#{])(?:[^ \\]|\\.)+ +`
const FIELD_KEY = String.raw`(?:[^ ,=\\]|\\.)+=`
const OPEN_STRING = String.raw`"(?:[^"\\]|\\.)*`
const FIELD = String.raw`${FIELD_KEY}(?:${OPEN_STRING}"|[\w.+-]+)`
const POINT_WITHOUT_TIME = new RegExp(`${SERIES}(?:${FIELD},)*${FIELD} *$`)
const POINT_WITH_OPEN_STRING = new RegExp(`${SERIES}(?:${FIELD},)*${FIELD_KEY}${OPEN_STRING}$`)

export class LineFormat {
  readonly #isLineProtocol: boolean
  /** The unit of the receiver's timestamps; undefined if it is unknown. */
  readonly #unitNs: number | undefined
  /** A value in a template must not add lines, and the line breaks in a JSON document do not separate records. */
  readonly #linesMax: number

  constructor(url: string, template: PayloadTemplate = '${text}') {
    const { pathname, searchParams } = new URL(url)
    const [, units] = INFLUX_ENDPOINTS.find(([path]) => pathname.endsWith(path)) ?? []
    const precision = searchParams.get('precision')
    this.#isLineProtocol = units !== undefined
    this.#unitNs = precision === null ? 1 : units?.[precision]
    if (typeof template !== 'string') this.#linesMax = 1
    else if (this.#isLineProtocol && template.trim() === '${text}') this.#linesMax = Infinity
    else this.#linesMax = linesOf(literalText(template)).length
  }

  /** Returns the lines of one message, without a final line break. Throws if they could affect another record. */
  encode(payload: Uint8Array, enqueuedUs: number): Uint8Array {
    // Latin-1 preserves every byte.
    const lines = linesOf(asBuffer(payload).toString('latin1'))
    if (lines.length > this.#linesMax || lines.some(line => line.includes('\r')))
      throw new Error('the line contains a line break')
    const records = this.#isLineProtocol ? lines.map(line => this.#point(line, enqueuedUs)) : lines
    return Buffer.from(records.join('\n'), 'latin1')
  }

  /**
   * Adds a missing time. InfluxDB would use the time of the request, so the points of one series in a batch would overwrite each other.
   * It also stores the valid points of a batch that it refuses, so each retry would store them again.
   */
  #point(line: string, enqueuedUs: number): string {
    if (line.endsWith('\\') || POINT_WITH_OPEN_STRING.test(line))
      throw new Error('the line ends within a string or an escape, so it would run into the next one')
    if (this.#unitNs === undefined || !POINT_WITHOUT_TIME.test(line)) return line
    return `${line.trimEnd()} ${(BigInt(enqueuedUs) * 1000n) / BigInt(this.#unitNs)}`
  }
}

function linesOf(text: string): string[] {
  return text.split(/\r?\n|\r$/).filter(line => line !== '')
}
