/** Summarizes a snapshot. It reads the whole snapshot, as a server does when it starts from it. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { LogIndex } from "../../../domain/Entry.ts"
import * as NamedContent from "../../../services/named-machines/NamedContent.ts"
import * as SessionContent from "../../../services/snapshot-content/SessionContent.ts"
import * as Content from "./Content.ts"

export interface Summary {
  /** The number of keys, or `null` if the snapshot is from another state machine than the store. */
  readonly keys: number | null
  /** The revision of the last write, or `null` as above. */
  readonly revision: LogIndex | null
  readonly sessions: number
  /** The names of the state machines beside the store. Absent without machines. */
  readonly machines?: ReadonlyArray<string>
}

/**
 * The error message for a snapshot that comes from a restore from an archive, and still contains
 * log entries that its server must replay. It needs its own message because, unlike with an unknown
 * format, another version of the program would not help.
 */
export const notReplayed =
  "it is no backup yet, because it has entries from an archive that only its own server can replay. "
  + "Start that server once, or restore from the archive"

/**
 * Returns the summary, or the reason why a new server could not start from the snapshot, such as
 * that a later version of the program wrote it.
 */
export const summarize = <E>(
  content: Stream.Stream<Uint8Array, E>
): Effect.Effect<Summary | { readonly problem: string }, E> => {
  let header: Content.Header | undefined
  let machines: ReadonlyArray<string> = []
  const records = (machine: Stream.Stream<Uint8Array, E>) => {
    let beginning = ""
    const observed = Stream.tap(machine, (piece) =>
      Effect.sync(() => {
        if (beginning.length < Content.magic.length) {
          beginning += Buffer.from(piece.subarray(0, Content.magic.length)).toString("latin1")
        }
      }))
    return Content.read(observed, { onRecord: () => {} }).pipe(
      Effect.map((found) => void (header = found)),
      Effect.catchDefect((defect) => beginning.startsWith(Content.magic) ? Effect.die(defect) : Effect.void)
    )
  }
  const parts = (whole: Stream.Stream<Uint8Array, E>) =>
    NamedContent.read(whole, {
      begin: (heads) => void (machines = heads.map(({ name }) => name)),
      store: records,
      machine: (_, part) => Stream.runDrain(part)
    })
  return SessionContent.read(content, parts).pipe(
    Effect.map(({ isInitial, needsReplay, sessions }): Summary | { readonly problem: string } => {
      if (needsReplay === true) return { problem: notReplayed }
      // If the snapshot has no records of the store, the number of keys and the revision are
      // unknown. The exception is a snapshot of the initial state, where both are 0 for any state
      // machine.
      const unknown = isInitial === true ? 0 : null
      return {
        keys: header?.count ?? unknown,
        revision: header?.lastRevision ?? unknown,
        sessions: sessions.length,
        ...(machines.length === 0 ? {} : { machines })
      }
    }),
    Effect.catchCauseIf(Cause.hasDies, (cause) => {
      const defect = Cause.squash(cause)
      return Effect.succeed({ problem: defect instanceof Error ? defect.message : String(defect) })
    })
  )
}
