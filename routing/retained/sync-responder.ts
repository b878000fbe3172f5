/** The responding side of anti-entropy. Each method yields the frames of one response, as fast as the link's `FramePump` takes them. */
import type { Clock } from '../../core/ports/clock.ts'
import { entryChecksum, retainedHash } from '../../core/retained/retained-buckets.ts'
import { encodeRetainedFrame, type RetainedVersion } from '../wire/retained-frame-codec.ts'
import { encodeEntry, type EntrySource } from './entry-frames.ts'

/** Undefined means that the next frame is not ready yet. */
type Frames = Generator<Uint8Array | undefined, void>

interface Page {
  readonly frame: Uint8Array
  /** Undefined if the page is empty. */
  readonly lastTopic: string | undefined
}

const FRAME_BYTES = 32 * 1024
/** Versions listed before yielding to the event loop for `PAUSE_MS`. */
const VERSIONS_PER_TURN = 4000
const PAUSE_MS = 5

export class SyncResponder {
  readonly #source: EntrySource & { readonly clock: Clock }
  readonly #resume: () => void
  #listedCount = 0
  /** The page that the peer will request next. It is prepared while the peer stores the previous one. */
  #nextPage: { readonly pass: number; readonly after: string; readonly page: Promise<Page> } | undefined

  /** `resume` is called when a response can continue. */
  constructor(source: EntrySource & { readonly clock: Clock }, resume: () => void) {
    this.#source = source
    this.#resume = resume
  }

  /** Responds to COMPARE. */
  *checksums(pass: number, second: number): Frames {
    const checksums = this.#source.replica.checksums.ofBuckets(second)
    yield encodeRetainedFrame({ type: 'checksums', pass, checksums })
  }

  /** Responds to LIST with the selected versions and the checksum of the bucket's other entries, both as of one moment. */
  *list(bucket: number, sinceMs: number, topics: readonly string[]): Frames {
    const { replica } = this.#source
    const listed = new Set([...replica.topicsOf(bucket, { sinceMs }), ...topics])
    const versions = [...listed].flatMap(topic => replica.entryOf(topic) ?? [])
    let checksum = replica.checksums.checksumOf(bucket)
    for (const { topic, stamp } of versions)
      checksum = (checksum - entryChecksum(retainedHash(topic), stamp)) >>> 0
    yield* this.#have(bucket, versions)
    yield encodeRetainedFrame({ type: 'rest', bucket, checksum })
  }

  /** Responds to SCAN with the journal's next entries. */
  *page(pass: number, after: string): Frames {
    const next = this.#nextPage
    const reading = next?.pass === pass && next.after === after ? next.page : this.#readPage(pass, after)
    let frame: Uint8Array | undefined
    void reading.then(page => {
      const { lastTopic } = page
      frame = page.frame
      this.#nextPage =
        lastTopic === undefined
          ? undefined
          : { pass, after: lastTopic, page: this.#readPage(pass, lastTopic) }
      this.#resume()
    })
    while (frame === undefined) yield undefined
    yield frame
  }

  async #readPage(pass: number, after: string): Promise<Page> {
    const stored = await this.#source.replica.readPage(after)
    const entries = stored.map(entry => encodeEntry(this.#source, entry))
    return { frame: encodeRetainedFrame({ type: 'page', pass, entries }), lastTopic: stored.at(-1)?.topic }
  }

  *#have(bucket: number, all: readonly RetainedVersion[]): Frames {
    let versions: RetainedVersion[] = []
    let byteCount = 0
    for (const version of all) {
      versions.push(version)
      byteCount += version.topic.length * 3 + 18
      if (byteCount < FRAME_BYTES) continue
      yield encodeRetainedFrame({ type: 'have', bucket, versions })
      versions = []
      byteCount = 0
    }
    if (versions.length > 0) yield encodeRetainedFrame({ type: 'have', bucket, versions })
    this.#listedCount += all.length
    if (this.#listedCount < VERSIONS_PER_TURN) return
    this.#source.clock.schedule(PAUSE_MS, () => {
      this.#listedCount = 0
      this.#resume()
    })
    while (this.#listedCount > 0) yield undefined
  }
}
