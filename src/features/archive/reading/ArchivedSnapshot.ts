/**
 * Reads a *base*, which is a snapshot in the archive. The bytes are verified as they stream in, so
 * no temporary copy is needed.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as SnapshotFormat from "../../../layers/wire/SnapshotFormat.ts"
import { type Archive, ArchiveError } from "../Archive.ts"
import type { Base } from "../formats/ObjectNames.ts"
import * as Objects from "../Objects.ts"

export interface Opened {
  readonly head: SnapshotFormat.Head
  /** Downloads the sessions and the state. Fails after the last byte if the checksum is wrong. */
  readonly content: Stream.Stream<Uint8Array, ArchiveError>
}

type Invalid = Exclude<SnapshotFormat.Checked, { readonly _tag: "Whole" }>

const replacing = "If its cluster still runs, get a new snapshot with titan snapshot upload"

const invalid = (path: string, checked: Invalid): ArchiveError =>
  checked._tag === "Damaged"
    ? new ArchiveError({
      reason: "Damaged",
      message: `${path} is damaged at byte ${checked.at}: ${checked.problem}. ${replacing}`
    })
    : new ArchiveError({
      reason: "Failed",
      message: `${path} has format version ${checked.version}; this program reads versions up to ` +
        `${SnapshotFormat.version}. Use the version of Titan that wrote it, or a later one`
    })

/**
 * Opens a base. It downloads only the snapshot's header, and checks that the header agrees with the
 * object's name.
 */
export const open = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  { index, name, sizeBytes }: Base
): Effect.fn.Return<Opened, ArchiveError> {
  const path = Objects.locate(archive, name)
  const damaged = (at: number, problem: string): ArchiveError => invalid(path, { _tag: "Damaged", at, problem })
  let early: Buffer = Buffer.alloc(0)
  yield* Stream.runForEachWhile(archive.get(name), (piece) =>
    Effect.sync(() => {
      early = Buffer.concat([early, piece])
      return SnapshotFormat.decodeHead(early) === undefined
    }))
  const opening = SnapshotFormat.decodeHead(early)
  if (opening === undefined) return yield* damaged(early.length, "it ends within its head")
  if (opening._tag !== "Head") return yield* invalid(path, opening)
  const { bytes: contentAt, head } = opening
  if (head.last.index !== index) {
    return yield* damaged(0, `its head has index ${head.last.index}, but its name has index ${index}`)
  }
  const contentEnd = sizeBytes - SnapshotFormat.trailerBytes
  if (contentEnd < contentAt) return yield* damaged(sizeBytes, "it ends before its trailer")
  const content = Stream.suspend(() => {
    const checker = SnapshotFormat.checker(sizeBytes)
    let at = 0
    const verify = Effect.suspend(() => {
      const checked = checker.end()
      return checked._tag === "Whole" ? Effect.void : Effect.fail(invalid(path, checked))
    })
    return archive.get(name).pipe(
      Stream.map((piece) => {
        checker.add(piece)
        const part = piece.subarray(Math.max(0, contentAt - at), Math.max(0, contentEnd - at))
        at += piece.length
        return part
      }),
      Stream.filter((part) => part.length > 0),
      Stream.concat(Stream.fromEffectDrain(verify))
    )
  })
  return { head, content }
})
