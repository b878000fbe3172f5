import type { IntervalChart, IntervalPoint } from '../report.ts'
import { escapeHtml } from './escape-html.ts'
import { curveClass, grid, legend, place, tickLabels } from './line-plot.ts'
import { shortNumber } from './number-text.ts'
import { scaleOf, type Scale } from './scale.ts'

/** Lengths along the x axis, in percent. Series are offset so that their error bars do not hide each other. */
const MARGIN = 6
const SERIES_OFFSET = 1.2
const TICK_DISTANCE_MIN = 7

interface XAxis {
  readonly at: (value: IntervalPoint['x']) => number
  readonly ticks: Scale['ticks']
  readonly kind: 'categories' | 'linear' | 'logarithmic'
}

/** A point in SVG coordinates. An infinite estimate has no `y`, and an infinite bound lies on the upper edge. */
interface Mark {
  readonly x: string
  readonly y: string | undefined
  readonly low: string
  readonly high: string
}

/** Renders estimates with error bars, joined by lines and bands if x is numeric. A cross above the plot marks a failed point. */
export function intervalPlot(chart: IntervalChart): string {
  const { title, xLabel, yLabel, failureLabel, series } = chart
  const all = series.flatMap(({ points }) => points)
  const across = xAxis([...new Set(all.map(({ x }) => x))])
  const bounds = all.flatMap(({ y, low, high }) => [y, low, high]).filter(Number.isFinite)
  const isLogarithmic = spansFactor(bounds, 30)
  const up = scaleOf(bounds, isLogarithmic, { ticks: 6, hasZero: !isLogarithmic })
  const left = ({ x }: IntervalPoint, index: number): string =>
    place(across.at(x) + (index - (series.length - 1) / 2) * SERIES_OFFSET)
  const top = (value: number): string => place(100 - up.at(value))
  const shapes = series.map(({ name, points }, index) => {
    const marks = points
      .toSorted((a, b) => across.at(a.x) - across.at(b.x))
      .map(point => ({
        x: left(point, index),
        y: Number.isFinite(point.y) ? top(point.y) : undefined,
        low: top(point.low),
        high: top(point.high),
      }))
    const joins = across.kind === 'categories' ? '' : bandAndLine(marks)
    return `<g class="${curveClass(index)}"><title>${escapeHtml(name)}</title>${joins}${marks.map(errorBar).join('')}</g>`
  })
  const crosses = series.flatMap(({ points }, index) =>
    points
      .filter(({ hasFailed }) => hasFailed)
      .map(point => `<span class="failed ${curveClass(index)}" style="left:${left(point, index)}%">✕</span>`),
  )
  return [
    `<figure class="intervals"><figcaption>${escapeHtml(title)}</figcaption>`,
    series.length > 1 ? legend(series.map(({ name }) => name)) : '',
    `<p class="y-label">↑ ${axisLabel(yLabel, isLogarithmic)}${crosses.length > 0 ? `; ✕ ${escapeHtml(failureLabel)}` : ''}</p>`,
    `<div class="plot" role="img" aria-label="${escapeHtml(`${title}: ${yLabel} over ${xLabel}; figures in the table below`)}">`,
    `<svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">${grid(across, up)}${shapes.join('')}</svg>`,
    ...crosses,
    ...tickLabels(across, up),
    `</div><p class="x-label">${axisLabel(xLabel, across.kind === 'logarithmic')} →</p>`,
    figures(chart),
    '</figure>',
  ].join('\n')
}

/** Returns an axis with a tick at each value, except where labels would overlap. */
function xAxis(values: readonly IntervalPoint['x'][]): XAxis {
  const numbers = values.filter(value => typeof value === 'number').sort((a, b) => a - b)
  if (numbers.length < 2) {
    const at: XAxis['at'] = value => (100 * (values.indexOf(value) + 0.5)) / values.length
    return { kind: 'categories', at, ticks: values.map(value => ({ at: at(value), text: String(value) })) }
  }
  const kind = spansFactor(numbers, 8) ? 'logarithmic' : 'linear'
  const transform = kind === 'logarithmic' ? Math.log : Number
  const [from, to] = [transform(Math.min(...numbers)), transform(Math.max(...numbers))]
  const at: XAxis['at'] = value =>
    MARGIN + ((100 - 2 * MARGIN) * (transform(Number(value)) - from)) / (to - from)
  const ticks: { at: number; text: string }[] = []
  for (const value of numbers) {
    if (at(value) - (ticks.at(-1)?.at ?? -Infinity) >= TICK_DISTANCE_MIN)
      ticks.push({ at: at(value), text: shortNumber(value) })
  }
  return { kind, at, ticks }
}

function spansFactor(values: readonly number[], factor: number): boolean {
  const least = Math.min(...values)
  return least > 0 && Math.max(...values) >= factor * least
}

/** Joins neighbouring marks, and leaves a gap around an infinite estimate. */
function bandAndLine(marks: readonly Mark[]): string {
  let [band, line] = ['', '']
  for (const [index, to] of marks.entries()) {
    const from = marks[index - 1]
    if (from?.y === undefined || to.y === undefined) continue
    band += `M${from.x},${from.low}V${from.high}L${to.x},${to.high}V${to.low}Z`
    line += `M${from.x},${from.y}L${to.x},${to.y}`
  }
  return `<path class="band" d="${band}"/><path class="curve" d="${line}"/>`
}

/** The dot is a line of length zero with round caps, because the plot's aspect ratio would distort a circle. */
function errorBar({ x, y, low, high }: Mark): string {
  return `<path d="M${x},${low}V${high}"/>${y === undefined ? '' : `<path class="dot" d="M${x},${y}h0"/>`}`
}

function axisLabel(label: string, isLogarithmic: boolean): string {
  return escapeHtml(isLogarithmic ? `${label}, log scale` : label)
}

function figures({ xLabel, failureLabel, series }: IntervalChart): string {
  const head = [xLabel, 'estimate', 'low', 'high'].map(
    text => `<th scope="col" class="n">${escapeHtml(text)}</th>`,
  )
  const tables = series.map(({ name, points }) => {
    const rows = points.map(({ x, y, low, high, hasFailed }) => {
      const cells = [hasFailed ? `${x} (${failureLabel})` : String(x), ...[y, low, high].map(shortNumber)]
      return `<tr>${cells.map(text => `<td class="n">${escapeHtml(text)}</td>`).join('')}</tr>`
    })
    return `<table><caption>${escapeHtml(name)}</caption><thead><tr>${head.join('')}</tr></thead><tbody>${rows.join('')}</tbody></table>`
  })
  return `<details><summary>The figures</summary><div class="figures">${tables.join('')}</div></details>`
}
