/** The connections of read transactions in one process. Each keeps one state of the file. */
import { digestOf } from "../model/Digests.ts"
import { replies, type Statement } from "../model/Messages.ts"
import { type Counters, type Options, Reader } from "./Reader.ts"

/**
 * The most unused connections that are kept for reuse. Opening a new one is slow, because it has to
 * parse the whole schema.
 */
const spareMax = 8

export class SnapshotReaders {
  readonly #options: Options
  readonly #open = new Map<number, { readonly reader: Reader; readonly schema: number }>()
  readonly #spare: Array<Reader> = []

  constructor(options: Options) {
    this.#options = options
  }

  begin(id: number, counters?: Counters): void {
    const reader = this.#spare.pop() ?? new Reader(this.#options)
    try {
      this.#open.set(id, { reader, schema: reader.beginSnapshot(counters) })
    } catch (error) {
      reader.close()
      throw error
    }
  }

  /**
   * Runs a read in a snapshot. Returns `undefined` if the snapshot has ended, or if it belonged to
   * a process that this one has replaced.
   */
  read(id: number, statement: Statement, revision: number): Uint8Array | undefined {
    const open = this.#open.get(id)
    if (open?.reader.hasSnapshot !== true) return undefined
    const [outcome] = open.reader.run(statement, { revision, schema: open.schema })
    if (outcome._tag !== "Done") return replies.encode(outcome)
    const results = outcome.results.map((one) => ({ ...one, digest: digestOf(statement.sql, one.rows) }))
    return replies.encode({ ...outcome, results })
  }

  /** Returns true if no statement of this snapshot has read from the database file yet. */
  isUnused(id: number): boolean {
    return this.#open.get(id)?.reader.hasReadFile === false
  }

  end(id: number): void {
    const reader = this.#open.get(id)?.reader
    if (reader === undefined) return
    this.#open.delete(id)
    if (this.#spare.length >= spareMax) return reader.close()
    reader.endSnapshot()
    this.#spare.push(reader)
  }

  close(): void {
    for (const id of this.#open.keys()) this.end(id)
    for (const reader of this.#spare.splice(0)) reader.close()
  }
}
