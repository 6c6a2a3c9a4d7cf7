/** Puts small bases and logs into an archive, for the tests of its readers. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Configuration from "../../../src/domain/Configuration.ts"
import { command, type Entry } from "../../../src/domain/Entry.ts"
import type { Archive, ArchiveError } from "../../../src/features/archive/Archive.ts"
import * as LogObject from "../../../src/features/archive/formats/LogObject.ts"
import * as ObjectNames from "../../../src/features/archive/formats/ObjectNames.ts"
import * as SnapshotFormat from "../../../src/layers/wire/SnapshotFormat.ts"

export const entryAt = (index: number): Entry => ({
  index,
  term: 1 + Math.floor(index / 10),
  payload: command(Buffer.from(`entry ${index}`))
})

export const snapshotAt = (index: number, content: Uint8Array = Buffer.from(`state ${index}`)): Buffer => {
  const last = { index, term: entryAt(index).term }
  const configuration = Configuration.ofVoters(["n1"])
  const encoder = SnapshotFormat.encoder({ clusterId: "c", takenBy: "n1", last, configuration })
  encoder.add(content)
  return Buffer.concat([encoder.head, content, encoder.trailer()])
}

export interface Writer {
  /** Both return the name of the object. */
  readonly base: (index: number, timeMs: number, bytes?: Uint8Array) => Effect.Effect<string, ArchiveError>
  /** Writes an entry with a mark for each time, from `first` on. */
  readonly log: (first: number, timesMs: ReadonlyArray<number>) => Effect.Effect<string, ArchiveError>
}

export const writer = (archive: Archive["Service"], history = "h", toEntry = entryAt): Writer => ({
  base: (index, timeMs, bytes = snapshotAt(index)) => {
    const name = ObjectNames.ofBase(history, { index, timeMs })
    return Effect.as(archive.put(name, bytes.length, Stream.succeed(bytes)), name)
  },
  log: (first, timesMs) => {
    const marks = timesMs.map((timeMs, i) => ({ index: first + i, timeMs }))
    const batches = marks.map(({ index }) => [toEntry(index)])
    return Effect.map(LogObject.put(archive, history, { marks, batches }), ({ name }) => name)
  }
})

/** Returns a copy with another bit at the end of the content. The head of a base stays intact. */
export const flipped = (bytes: Uint8Array = new Uint8Array()): Uint8Array =>
  Uint8Array.from(bytes, (byte, at) => at === bytes.length - SnapshotFormat.trailerBytes - 1 ? byte ^ 1 : byte)
