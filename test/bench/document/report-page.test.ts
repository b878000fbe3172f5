import assert from 'node:assert/strict'
import { reportPage } from '../../../bench/document/report-page.ts'
import type { Chart } from '../../../bench/document/report.ts'

function pageOf(...charts: Chart[]): string {
  return reportPage({ title: 'T', subtitle: 'S', sections: [{ heading: 'H', charts }] })
}

describe('reportPage', () => {
  it('is self-contained, without scripts, URLs or imports', () => {
    const page = pageOf({
      kind: 'lines',
      title: 'curve',
      x: { label: 'ms' },
      y: { label: '%' },
      series: [{ name: 'a', points: [[1, 2]] }],
    })
    assert.doesNotMatch(page, /<script|https?:|@import|url\(|<link|src=/)
  })

  it('draws a band between finite estimates only, and marks a failed point', () => {
    const points = [3, 1, 4, 2].map(x => {
      const y = x === 3 ? Infinity : 30
      return { x, y, low: 15, high: 2 * y, hasFailed: x === 3 }
    })
    const labels = { title: 'T', xLabel: 'x', yLabel: 'y', failureLabel: 'lost' }
    const page = pageOf({ kind: 'intervals', ...labels, series: [{ name: 'a', points }] })
    assert.match(page, /class="band" d="M6,75V0L35.33,0V75Z"/)
    assert.equal(page.match(/class="dot"/g)?.length, 3)
    assert.match(page, /✕ lost[^]*left:64.67%">✕/)
  })

  it('escapes HTML in text', () => {
    const page = reportPage({
      title: '<b>',
      subtitle: 'a & b',
      sections: [
        {
          heading: '"q"',
          tables: [{ columns: [{ heading: '<i>' }], rows: [[{ text: '<u>', verdict: 'bad' }]] }],
        },
      ],
    })
    assert.doesNotMatch(page, /<b>|<i>|<u>/)
    assert.match(page, /a &amp; b/)
  })

  it('marks a verdict with a symbol and a label, not only by colour', () => {
    const page = reportPage({
      title: 'T',
      subtitle: 'S',
      sections: [
        {
          heading: 'H',
          tables: [
            { columns: [{ heading: 'P99' }], rows: [[{ text: '312', verdict: 'bad', note: 'over budget' }]] },
          ],
        },
      ],
    })
    assert.match(page, /aria-label="bad">✗<\/span> 312/)
    assert.match(page, /over budget/)
  })

  it('spaces the decades of a logarithmic axis evenly', () => {
    const page = pageOf({
      kind: 'lines',
      title: 'curve',
      x: { label: 'ms', isLogarithmic: true },
      y: { label: '%' },
      series: [
        {
          name: 'a',
          points: [
            [1, 0],
            [10, 50],
            [100, 100],
          ],
        },
      ],
    })
    assert.match(page, /points="0,100 50,50 100,0"/)
  })

  it('shades a labelled interval of the x axis, and lists the data of a curve in a table', () => {
    const page = pageOf({
      kind: 'lines',
      title: 'time line',
      x: { label: 's' },
      y: { label: 'pairs' },
      series: [
        {
          name: 'a',
          points: [
            [0, 0],
            [10, 1234],
          ],
        },
      ],
      spans: [{ from: 2, to: 4, label: 'partition' }],
    })
    assert.match(page, /<rect class="span" x="20" y="0" width="20"/)
    assert.match(page, />partition</)
    assert.match(page, /<td class="n">1.23k<\/td>/)
  })

  it('draws a limit at its value, and labels a stacked bar with the sum of its segments', () => {
    const page = pageOf({
      kind: 'bars',
      title: 'memory',
      categories: ['10M'],
      y: { label: 'GB' },
      isStacked: true,
      series: [
        { name: 'sessions', values: [10] },
        { name: 'tables', values: [10] },
      ],
      limits: [{ value: 40, label: 'a node' }],
    })
    assert.match(page, /class="limit" style="left:100.00%"/)
    assert.equal(page.match(/width:25.00%/g)?.length, 2)
    assert.match(page, /10M <span class="soft">20</)
  })

  it('shows each value of a heat map and marks the parameter combinations that were not run', () => {
    const page = pageOf({
      kind: 'heat',
      title: 'P99',
      x: { label: 'rate', values: ['1', '10'] },
      y: { label: 'nodes', values: ['3'] },
      values: [[47, undefined]],
      unit: 'ms',
    })
    assert.match(page, />47<\/td><td class="n unknown">not run</)
  })
})
