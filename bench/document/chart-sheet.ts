import { escapeHtml } from './page/escape-html.ts'
import { scaleOf } from './page/scale.ts'
import type { LineChart } from './report.ts'

const COLUMNS = 3
const CELL = { width: 280, height: 140 }
const PLOT = { left: 40, top: 26, width: 225, height: 88 }
/** About one point per pixel. */
const POINTS_MAX = 240

/** Renders the first curve of each chart in a grid, as one small SVG file that a Markdown page can show. */
export function chartSheet(charts: readonly LineChart[]): string {
  const width = COLUMNS * CELL.width
  const height = Math.ceil(charts.length / COLUMNS) * CELL.height + 16
  const cells = charts.map((chart, i) => {
    const x = (i % COLUMNS) * CELL.width + PLOT.left
    const y = Math.floor(i / COLUMNS) * CELL.height + PLOT.top
    return `<g transform="translate(${x} ${y})">${plot(chart)}</g>`
  })
  const [first] = charts
  const caption = [
    `x: ${first?.x.label}`,
    ...(first?.spans ?? []).map(({ label }) => `shaded: ${label}`),
  ].join('; ')
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" font-family="sans-serif" font-size="11">`,
    '<rect width="100%" height="100%" fill="#fff"/>',
    ...cells,
    `<text x="${PLOT.left}" y="${height - 6}">${escapeHtml(caption)}</text>`,
    '</svg>\n',
  ].join('\n')
}

function plot({ title, y, series, spans = [] }: LineChart): string {
  const all = series[0]?.points ?? []
  const points = all.filter((_, i) => i % Math.ceil(all.length / POINTS_MAX) === 0)
  const across = scaleOf([0, ...all.map(([at]) => at)], false, { ticks: 5 })
  const up = scaleOf(
    points.map(([, value]) => value),
    false,
    { ticks: 3, hasZero: true },
  )
  const xOf = (percent: number): number => Math.round((percent * PLOT.width) / 100)
  const yOf = (percent: number): number => Math.round(((100 - percent) * PLOT.height) / 100)
  const curve = points.map(([at, value]) => `${xOf(across.at(at))},${yOf(up.at(value))}`)
  return [
    `<text y="-9" font-weight="bold">${escapeHtml(`${title} (${y.label})`)}</text>`,
    ...spans.map(({ from, to }) => {
      const left = xOf(across.at(from))
      return `<rect x="${left}" width="${xOf(across.at(to)) - left}" height="${PLOT.height}" fill="#f1eef5"/>`
    }),
    `<path d="${up.ticks.map(({ at }) => `M0 ${yOf(at)}h${PLOT.width}`).join('')}" stroke="#d8d2e0"/>`,
    ...up.ticks.map(({ at, text }) => `<text x="-5" y="${yOf(at) + 4}" text-anchor="end">${text}</text>`),
    ...across.ticks.map(
      ({ at, text }) => `<text x="${xOf(at)}" y="${PLOT.height + 14}" text-anchor="middle">${text}</text>`,
    ),
    `<polyline points="${curve.join(' ')}" fill="none" stroke="#6b3fa0" stroke-width="1.5"/>`,
  ].join('')
}
