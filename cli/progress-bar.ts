import { say } from './errors.ts'
import { io } from './io.ts'

export interface ProgressBar {
  /** Shows the completed fraction, from 0 to 1. */
  show(share: number): void
  /** Shows a text instead of the bar, for work of unknown size. */
  showText(text: string): void
  /** Erases the bar. */
  close(): void
}

/** Work that finishes sooner shows no bar. */
const SHOW_AFTER_MS = 2000
const WIDTH = 30
/** Interval between progress lines when stderr is not a terminal. */
const LINE_EVERY_MS = 15_000

/** Creates a progress bar on stderr with the estimated time left. Without a terminal it prints periodic lines. */
export function progressBar(what: string): ProgressBar {
  const startMs = performance.now()
  let lastLineMs = -Infinity
  let isDrawn = false
  const draw = (line: string, terminalLine: string): void => {
    const nowMs = performance.now()
    if (nowMs - startMs < SHOW_AFTER_MS) return
    if (io().stderr.isTTY) {
      io().stderr.write(`\r\u001b[K${what} ${terminalLine}`)
      isDrawn = true
    } else if (nowMs - lastLineMs >= LINE_EVERY_MS) {
      lastLineMs = nowMs
      say(`${what}: ${line}`)
    }
  }
  return {
    show(share) {
      const percent = `${Math.floor(share * 100)} %`
      const full = Math.max(0, Math.min(WIDTH, Math.round(share * WIDTH)))
      const left = share > 0.02 ? `, ${leftText(((performance.now() - startMs) / share) * (1 - share))}` : ''
      draw(percent, `${'█'.repeat(full)}${'░'.repeat(WIDTH - full)} ${percent}${left}`)
    },
    showText: text => draw(text, text),
    close() {
      if (isDrawn) io().stderr.write('\r\u001b[K')
      isDrawn = false
    },
  }
}

function leftText(ms: number): string {
  const seconds = Math.ceil(ms / 1000)
  return seconds < 90 ? `${seconds} s left` : `${Math.ceil(seconds / 60)} min left`
}
