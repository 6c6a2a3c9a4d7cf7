/** Writes a snapshot of this server's own state, and reuses the runs that have not changed. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as SharedPages from "../../services/SharedPages.ts"
import type { StorageError } from "../../services/Storage.ts"
import * as SnapshotFormat from "../wire/SnapshotFormat.ts"
import { type Run, runBytesMax } from "./pages/Run.ts"
import { pagesIn, plainBefore, type Source } from "./pages/SharedSnapshot.ts"
import type { PartialSnapshot } from "./PartialSnapshot.ts"

/** The runs of earlier snapshots, by the names of their pieces. */
export type KnownRuns = WeakMap<object, Run>

/** The memory of all stand-ins. Nobody touches it, so the system doesn't have to provide it. */
let unread: ArrayBuffer | undefined

class Reusing implements SharedPages.Reuse {
  readonly #file: PartialSnapshot
  readonly #known: KnownRuns | undefined
  /** The stand-ins that have not arrived yet. Their runs are held. */
  readonly awaited = new Map<Uint8Array, Run>()
  readonly #names = new WeakMap<Uint8Array, SharedPages.PieceName>()

  constructor(file: PartialSnapshot, known: KnownRuns | undefined) {
    this.#file = file
    this.#known = known
  }

  #stored(name: object | undefined): Run | undefined {
    let run = name && this.#known?.get(name)
    while (run?.isStored === false) run = run.moved
    return run
  }

  readonly standIn = (name: object): Uint8Array | undefined => {
    const run = this.#stored(name)
    const { damaged } = this.#file.store.slots
    if (run === undefined || run.slots.some((slot) => damaged.has(slot))) {
      return undefined
    }
    const piece = new Uint8Array(unread ??= new ArrayBuffer(runBytesMax), 0, run.bytes)
    run.hold()
    this.awaited.set(piece, run)
    return piece
  }

  readonly named = (piece: Uint8Array, name: SharedPages.PieceName): Uint8Array => {
    this.#names.set(piece, name)
    return piece
  }

  readonly addPages = (piece: Uint8Array): Effect.Effect<unknown, StorageError> => {
    const reused = this.awaited.get(piece)
    this.awaited.delete(piece)
    if (reused !== undefined) return this.#file.addRun(reused)
    const { earlier, name } = this.#names.get(piece) ?? {}
    const earlierSlot = (page: number): number | undefined =>
      earlier?.isSame(page) === true ? this.#stored(earlier.name)?.slots[page] : undefined
    return Effect.map(
      this.#file.addPages(piece, { limit: Infinity, earlierSlot }),
      (run) => name && this.#known?.set(name, run)
    )
  }
}

/** Writes head, content and trailer, and completes the file. Without `known`, it reuses no run. */
export const save = Effect.fnUntraced(function*(
  file: PartialSnapshot,
  head: SnapshotFormat.Head,
  content: Stream.Stream<Uint8Array>,
  known: KnownRuns | undefined
) {
  const encoder = SnapshotFormat.encoder(head)
  const reusing = new Reusing(file, known)
  yield* Effect.addFinalizer(() => Effect.sync(() => reusing.awaited.forEach((run) => run.release())))
  // This notices a file that was deleted or cut, before any of its pages is reused.
  if (file.store.slots.usedCount > 0) yield* file.openPages
  yield* file.add(encoder.head)
  const writing = Stream.runForEach(content, (bytes) => {
    const reused = reusing.awaited.get(bytes)
    if (reused === undefined) encoder.add(bytes)
    else encoder.skip(reused.bytes, reused.crc)
    return file.add(bytes, reusing.addPages)
  })
  const mayReuse = known !== undefined && SharedPages.allowsReuse(content)
  yield* mayReuse ? Effect.provideService(writing, SharedPages.Reuse, reusing) : writing
  if (reusing.awaited.size > 0) return yield* Effect.die(new Error("a piece of a snapshot was lost or copied"))
  yield* file.add(encoder.trailer())
  return yield* file.complete(encoder.head.length)
})

/** The size of one read of plain bytes. */
const pieceBytes = 1 << 18

/** Writes a snapshot again, and moves the pages at the end of their file into its gaps. */
export const compact = Effect.fnUntraced(function*(file: PartialSnapshot, source: Source, contentAt: number) {
  const { runs, slots: { length: limit } } = source.shared
  for (let i = 0; i <= runs.length; i++) {
    const { read, sizeBytes } = plainBefore(source, i)
    for (let at = 0; at < sizeBytes; at += pieceBytes) {
      yield* file.addPlain(yield* read(at, Math.min(pieceBytes, sizeBytes - at)))
    }
    const run = runs[i]?.run
    if (run === undefined) break
    if (run.slots.every((slot) => slot < limit)) {
      run.hold()
      yield* file.addRun(run)
    } else {
      const bytes = yield* pagesIn(source, run.slots, run.padding).read(0, run.bytes)
      run.moved = yield* file.addPages(bytes, { limit, earlierSlot: (page) => run.slots[page] })
    }
  }
  return yield* file.complete(contentAt)
})
