// @ts-check
/** @import { Child } from './dom.js' */
import { statusOf } from './api.js'
import { element, errorNotice, timeOfDay } from './dom.js'
import { redraw } from './redraw.js'
import { currentRound } from './refresh.js'

/** @typedef {(round: AbortSignal) => Promise<Child | Child[]>} Render Fetches data and returns the children for `redraw`. */

const SCAN_PAUSE_MS_MIN = 4000
const SCAN_PAUSE_MS_MAX = 30_000
/** The pause after a scan, as a multiple of its duration. */
const SCAN_PAUSE_FACTOR = 10

/** A part of a page that shows the current answer to a query, or the node's reason for refusing that query. */
export class LiveView {
  place = element('div', { class: 'view' })
  #render
  /** @type {AbortSignal | undefined} */
  #shownRound

  /** @param {Render} render */
  constructor(render) {
    this.#render = render
  }

  /** Rejects if the node does not respond. The old contents then stay, and `refresh` marks them. */
  async update() {
    const round = currentRound()
    // The contents may belong to another search or selection.
    if (round !== this.#shownRound) this.place.ariaBusy = 'true'
    const children = await this.#render(round).catch((/** @type {unknown} */ error) => {
      if (statusOf(error) === undefined) throw error
      return errorNotice(error)
    })
    if (round.aborted) return
    redraw(this.place, children)
    this.#shownRound = round
    this.place.ariaBusy = null
  }
}

/**
 * A view whose query makes the nodes scan all sessions or retained messages. It is repeated less often than the rest of the page, which
 * does not wait for it, so it shows its own time.
 */
export class ScanView {
  #view
  /** @type {AbortSignal | undefined} */
  #round
  #dueMs = 0

  /** @param {Render} render */
  constructor(render) {
    this.#view = new LiveView(async round => {
      const time = element('p', { class: 'faint as-of' }, `As of ${timeOfDay(Date.now())}`)
      const children = await render(round).catch(errorNotice)
      return children === '' ? '' : [children, time].flat()
    })
    this.place = this.#view.place
  }

  update() {
    const round = currentRound()
    const startMs = performance.now()
    if (round === this.#round && startMs < this.#dueMs) return
    this.#round = round
    this.#dueMs = Infinity
    void this.#view.update().then(() => {
      const pauseMs = Math.max(SCAN_PAUSE_MS_MIN, SCAN_PAUSE_FACTOR * (performance.now() - startMs))
      if (!round.aborted) this.#dueMs = performance.now() + Math.min(pauseMs, SCAN_PAUSE_MS_MAX)
    })
  }
}
