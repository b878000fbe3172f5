/**
 * The result of a benchmark or simulation as a document. It holds content only; `report-text.ts` renders it for a terminal
 * and `report-page.ts` as an HTML page with plots.
 */

export interface Report {
  readonly title: string
  readonly subtitle: string
  readonly sections: readonly Section[]
}

export interface Section {
  readonly heading: string
  readonly prose?: string
  /** Text for the reader to copy, which keeps its lines and indentation. */
  readonly code?: string
  readonly tables?: readonly Table[]
  /** Charts appear only in the HTML page, not in the terminal output. */
  readonly charts?: readonly Chart[]
}

export interface Table {
  readonly caption?: string
  readonly columns: readonly { readonly heading: string; readonly isNumeric?: boolean }[]
  readonly rows: readonly (readonly Cell[])[]
}

/** A cell with a verdict is coloured in the HTML page only, and is always marked with a symbol, so that it does not rely on colour. */
export type Cell =
  string | { readonly text: string; readonly verdict: 'good' | 'warn' | 'bad'; readonly note?: string }

export type Chart = LineChart | IntervalChart | BarChart | HeatMap

interface Axis {
  /** The axis label, including the unit. */
  readonly label: string
  readonly isLogarithmic?: boolean
}

/** Curves over a common axis, such as distributions or time series. */
export interface LineChart {
  readonly kind: 'lines'
  readonly title: string
  readonly x: Axis
  readonly y: Axis
  readonly series: readonly {
    readonly name: string
    readonly points: readonly (readonly [x: number, y: number])[]
  }[]
  /** Spans of x to shade, such as a partition. */
  readonly spans?: readonly { readonly from: number; readonly to: number; readonly label: string }[]
}

/** Estimates with confidence intervals against one parameter. An axis is logarithmic if its values span a wide range. */
export interface IntervalChart {
  readonly kind: 'intervals'
  readonly title: string
  readonly xLabel: string
  readonly yLabel: string
  /** The meaning of `hasFailed`, for the reader. */
  readonly failureLabel: string
  readonly series: readonly { readonly name: string; readonly points: readonly IntervalPoint[] }[]
}

/** The estimate `y` and its bounds can be Infinity. */
export interface IntervalPoint {
  /** A number, or the name of a category. */
  readonly x: number | string
  readonly y: number
  readonly low: number
  readonly high: number
  readonly hasFailed: boolean
}

/** Grouped or stacked bars per category. */
export interface BarChart {
  readonly kind: 'bars'
  readonly title: string
  readonly categories: readonly string[]
  readonly y: Axis
  readonly isStacked?: boolean
  readonly series: readonly { readonly name: string; readonly values: readonly number[] }[]
  /** Limits that must not be exceeded, drawn as lines. */
  readonly limits?: readonly { readonly value: number; readonly label: string }[]
}

/** A grid with one value per combination of two settings, `x` and `y`. */
export interface HeatMap {
  readonly kind: 'heat'
  readonly title: string
  readonly x: { readonly label: string; readonly values: readonly string[] }
  readonly y: { readonly label: string; readonly values: readonly string[] }
  /** Indexed by y, then x; undefined means no result, and is shown as "not run". */
  readonly values: readonly (readonly (number | undefined)[])[]
  readonly unit: string
}
