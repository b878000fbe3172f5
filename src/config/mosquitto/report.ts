import { configError } from '../../../core/errors.ts'

const FAULTS_SHOWN_MAX = 50

/** A directive's position. Values are left out on purpose: bridge and plugin options hold passwords. */
export interface Place {
  readonly file: string
  /** Line number, starting at 1. */
  readonly line: number
  readonly name: string
}

/** Collects a conversion's notes (differences from Mosquitto that the operator should review) and faults (which fail it). */
export class Report {
  readonly #notes = new Set<string>()
  readonly #faults = new Set<string>()

  get notes(): string[] {
    return [...this.#notes]
  }

  note(at: Place | undefined, text: string): void {
    this.#notes.add(at === undefined ? text : describe(at, text))
  }

  fault(at: Place, text: string): void {
    this.#faults.add(describe(at, text))
  }

  /** Throws CONFIG_INVALID, with one fault per line, if there are any. */
  throwFaults(): void {
    if (this.#faults.size === 0) return
    const shown = [...this.#faults].slice(0, FAULTS_SHOWN_MAX)
    if (this.#faults.size > shown.length) shown.push(`and ${this.#faults.size - shown.length} more`)
    const title =
      'the Mosquitto configuration cannot be converted safely; correct these lines, or remove them if you accept losing their effect:'
    throw configError([title, ...shown].join('\n  '))
  }
}

function describe({ file, line, name }: Place, text: string): string {
  return `${file} line ${line}: ${name === '' ? '' : `${name}: `}${text}`
}
