// @ts-check
import uPlot from './uPlot.esm.js'
import { element } from './dom.js'

/** @typedef {{ atMs: number, label: string, isFailure: boolean }} Mark An event, drawn as a labelled vertical line. */

const LABEL_ROWS = 4
/** The time axis has room for at least this many points. */
const POINTS_MIN = 30
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })

/** A line chart of series sampled at a fixed interval up to the present. */
export class Chart {
  #plot
  /** @type {readonly Mark[]} */
  #marks = []
  #intervalMs = 1000

  /**
   * @param {string} caption
   * @param {readonly string[]} names
   * @param {boolean} hasGaps Draws a point for each value, because a line omits a value that lies between two gaps.
   */
  constructor(caption, names, hasGaps = false) {
    const place = element('div', { 'aria-hidden': true })
    this.figure = element('figure', {}, element('figcaption', {}, caption), place)
    const style = getComputedStyle(document.documentElement)
    const colors = ['--accent', '--good', '--warn'].map(name => resolved(style.getPropertyValue(name)))
    const axis = {
      stroke: resolved(style.getPropertyValue('--faint')),
      grid: { stroke: resolved(style.getPropertyValue('--line')), width: 1 },
    }
    const failureColor = resolved(style.getPropertyValue('--bad'))
    this.#plot = new uPlot(
      {
        width: 400,
        height: 190,
        cursor: { drag: { x: false } },
        hooks: { draw: [plot => drawMarks(plot, this.#marks, axis.stroke, failureColor)] },
        legend: { live: false },
        series: [
          {},
          ...names.map((label, index) => ({
            label,
            stroke: colors[index] ?? 'gray',
            width: 2,
            points: { show: (/** @type {uPlot} */ plot) => hasGaps || plot.data[0].length === 1, size: 4 },
          })),
        ],
        axes: [
          { ...axis, space: 80 },
          { ...axis, size: 50, values: (_, ticks) => ticks.map(tick => COMPACT.format(tick)) },
        ],
        scales: {
          x: { range: plot => this.#timeRange(plot.data[0].length) },
          y: { range: (_, __, most) => [0, Math.max(1, most * 1.1)] },
        },
      },
      [[], ...names.map(() => [])],
      place,
    )
    this.observer = new ResizeObserver(([entry]) => {
      if (entry !== undefined) this.#plot.setSize({ width: entry.contentRect.width, height: 190 })
    })
    this.observer.observe(this.figure)
  }

  /**
   * @param {number} intervalMs
   * @param {(number | null)[][]} series Of equal length, ending now; null leaves a gap.
   * @param {readonly Mark[]} marks
   */
  show(intervalMs, series, marks = []) {
    this.#marks = marks
    this.#intervalMs = intervalMs
    const { length } = series[0] ?? []
    const times = Array.from(
      { length },
      (_, index) => (Date.now() - (length - 1 - index) * intervalMs) / 1000,
    )
    this.#plot.setData([times, ...series])
  }

  /** @param {number} points @returns {[fromSeconds: number, toSeconds: number]} */
  #timeRange(points) {
    const nowMs = Date.now()
    return [(nowMs - Math.max(points, POINTS_MIN) * this.#intervalMs) / 1000, nowMs / 1000]
  }

  close() {
    this.observer.disconnect()
    this.#plot.destroy()
  }
}

/** @param {uPlot} plot @param {readonly Mark[]} marks @param {string} color @param {string} failureColor */
function drawMarks(plot, marks, color, failureColor) {
  const { ctx, bbox } = plot
  const pixel = devicePixelRatio
  ctx.save()
  ctx.font = `${12 * pixel}px system-ui, sans-serif`
  ctx.textBaseline = 'top'
  for (const [index, { atMs, label, isFailure }] of marks.entries()) {
    const x = Math.min(plot.valToPos(atMs / 1000, 'x', true), bbox.left + bbox.width)
    if (x < bbox.left) continue
    const isLabelLeft = x > bbox.left + bbox.width / 2
    // Staggered, so that the labels of close marks stay readable.
    const y = bbox.top + ((isLabelLeft ? marks.length - 1 - index : index) % LABEL_ROWS) * 15 * pixel
    ctx.fillStyle = isFailure ? failureColor : color
    ctx.textAlign = isLabelLeft ? 'right' : 'left'
    ctx.fillRect(x, y, pixel, bbox.top + bbox.height - y)
    ctx.fillText(label, x + (isLabelLeft ? -4 : 4) * pixel, y)
  }
  ctx.restore()
}

/** Resolves a CSS color such as `light-dark(…)` to a plain color for the canvas, in the current color scheme. @param {string} color */
function resolved(color) {
  const probe = element('span')
  probe.style.color = color
  document.body.append(probe)
  const { color: plain } = getComputedStyle(probe)
  probe.remove()
  return plain
}
