/**
 * Rebuilds the SQLite file of a database from the server's latest snapshot and its log. The node
 * goes on applying commands meanwhile.
 *
 * The old file is kept until the snapshot's pages have been written to the new file. If the disk
 * lacks room for both files, the old file is deleted earlier, once the snapshot has proved intact.
 */
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import { countBytes } from "../../../../layers/wire/Buffers.ts"
import type { NodeAccess } from "../../../../services/machine/interface/EarlyWork.ts"
import type { StorageError } from "../../../../services/Storage.ts"
import { type Command, decodeCommand } from "../../model/Messages.ts"
import { firstPage, pageBytes, type Part, parts, type Patch, patchesOf } from "../../pages/ChangedPages.ts"
import { type PageFile, stamped } from "../../pages/PageFile.ts"
import { PageLedger, type Position } from "../../pages/PageLedger.ts"
import type { Files } from "../Files.ts"
import type { ReplicaFile } from "./ReplicaFile.ts"
import * as SnapshotContent from "./SnapshotContent.ts"

export type PagesCommand = Extract<Command, { readonly _tag: "Pages" }>

/** A command of the log, decoded. */
export interface Step {
  readonly at: Position
  readonly command: PagesCommand
  readonly part: Part
  readonly patches: ReadonlyArray<Patch>
}

export const toStep = (at: Position, bytes: Uint8Array): Step | undefined => {
  const command = decodeCommand(bytes)
  if (command?._tag !== "Pages") return undefined
  const part = parts.decode(command.part)
  return { at, command, part, patches: patchesOf(part.pages) }
}

/**
 * Applies a step to the ledger (the database's version and page checksums), and through `withFile`
 * to the file. The ledger is updated even if `withFile` skips the write or catches its error.
 * Returns the changed rows that are recorded for watches.
 */
export const applyStep = (
  { at, command, part, patches }: Step,
  ledger: PageLedger,
  withFile: (change: (file: PageFile) => void) => void
): ReadonlyArray<Uint8Array> => {
  withFile((file) => {
    if (!ledger.continuesStaged(command.base)) file.discard()
    file.stage(part.pages, patches, ledger, part.end !== undefined)
  })
  const changes = ledger.apply(at, command, part, patches)
  if (part.end?.size !== undefined) withFile((file) => file.commit(ledger))
  return changes
}

export interface Parts {
  readonly node: NodeAccess
  readonly files: Files
  /** True if the new file fits beside the old one. */
  readonly hasRoom: boolean
  /** The indices of the commands that have taken effect, as far back as the log reaches. */
  readonly applied: () => ReadonlyArray<number>
  /** Opens the new file. The caller closes it after a failure. */
  readonly open: () => ReplicaFile
}

/**
 * Reads the pages of the latest snapshot. Skips a snapshot in the older format, from when the log
 * carried SQL statements instead of pages, because the log after such a snapshot has all pages.
 */
const readPages = (
  node: NodeAccess,
  ledger: PageLedger,
  onPages: (pages: Uint8Array) => Effect.Effect<void>
): Effect.Effect<void, StorageError> =>
  node.readSnapshot((content) =>
    SnapshotContent.byFormat(
      content,
      (format, whole) =>
        SnapshotContent.hasPages(format) ? SnapshotContent.readAll(whole, ledger, onPages) : Effect.void
    )
  )

/**
 * Marks the old file as unusable, but keeps it if possible, because it has this server's last copy
 * of the rows if the snapshot is damaged. If the disk lacks room for both files, verifies the
 * snapshot and then deletes the old file.
 */
const retire = Effect.fnUntraced(function*({ files, hasRoom, node }: Parts) {
  if (!files.exists()) return yield* files.remove()
  if (hasRoom) return yield* files.retire()
  // `files.retire` marks the old file by creating an empty file, and a full disk may refuse even
  // that.
  yield* Effect.catchDefect(files.retire(), () => Effect.void)
  yield* readPages(node, new PageLedger(), () => Effect.void)
  yield* files.remove()
})

/** Writes the pages of the snapshot, or those of an empty database if it has none. */
const fromSnapshot = Effect.fnUntraced(function*({ files, node, open }: Parts, ledger: PageLedger) {
  const target = yield* files.incoming(Infinity)
  let count = 0
  let copy = undefined as ReplicaFile | undefined
  const onPages = Effect.fnUntraced(function*(pages: Uint8Array) {
    if (count === 0 && ledger.isShared) pages.set(stamped(pages.subarray(0, pageBytes), ledger.stamp))
    if (copy === undefined) yield* target.write(pages)
    for (let at = 0; at < pages.length; at += pageBytes, count++) {
      copy?.file.stagePage(ledger.staged?.pages.get(count - ledger.size) ?? 0, pages.subarray(at, at + pageBytes))
    }
    copy?.file.spill()
    if (count === ledger.size) copy = yield* Effect.map(Effect.andThen(files.remove(), target.finish), open)
  })
  yield* readPages(node, ledger, onPages)
  if (count === 0) yield* onPages(firstPage())
  return copy as ReplicaFile
})

/** The rebuild yields to other work each time it has patched this many pages. */
const slicePages = 256

/**
 * Rebuilds the file. Calls `onDone` at a moment at which the new file has all commands that the
 * node has applied.
 */
export const rebuild = Effect.fnUntraced(function*(
  given: Parts,
  onDone: (ledger: PageLedger) => void
): Effect.fn.Return<void, StorageError> {
  const ledger = new PageLedger()
  yield* retire(given)
  const copy = yield* Effect.scopedWith((scope) => Scope.provide(fromSnapshot(given, ledger), scope))
  let pages = 0
  for (let next = given.applied().findLastIndex((index) => index <= ledger.revision) + 1;; next++) {
    const index = given.applied()[next]
    if (index === undefined) return onDone(ledger)
    const entry = given.node.commandAt(index)
    const step = entry && toStep({ index, term: entry.term }, entry.command)
    // If the snapshot was taken during a large transaction, skip the parts that it already has.
    if (step === undefined || (ledger.staged !== undefined && index <= ledger.staged.index)) continue
    if (ledger.misfit(step.command.base, step.part, step.patches) !== undefined) {
      throw new Error("a newer snapshot has replaced the log")
    }
    const changes = applyStep(step, ledger, (change) => change(copy.file))
    pages += 1 + step.patches.length + countBytes(changes) / pageBytes
    if (pages < slicePages) continue
    pages = 0
    yield* copy.isCheckpointDue ? Effect.orDie(copy.checkpoint) : Effect.yieldNow
  }
})
