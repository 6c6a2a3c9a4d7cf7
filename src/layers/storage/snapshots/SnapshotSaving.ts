/**
 * Writes a snapshot of this server's own state. A piece that has not changed since an earlier
 * snapshot is not written again: its stored pages, a *run* (`pages/Run.ts`), are reused.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as SharedPages from "../../../services/snapshot-content/SharedPages.ts"
import * as SnapshotFormat from "../../wire/SnapshotFormat.ts"
import { fillFrom, Run, runBytesMax } from "../pages/Run.ts"
import { pagesIn, plainBefore, type Source } from "../pages/SharedSnapshot.ts"
import type { PartialSnapshot } from "./PartialSnapshot.ts"

/**
 * The runs of earlier snapshots, by name. A name is an object under which the state machine has
 * registered a piece (`SharedPages.Reuse.named`), and it always stands for the same bytes.
 */
export type KnownRuns = WeakMap<object, Run>

/**
 * The buffer behind all *stand-ins*. A stand-in is an array that the state machine puts into a
 * snapshot's stream in place of a piece that is already stored. Only its identity and length
 * matter. This buffer is never read or written, so the operating system need not back it with real
 * memory.
 */
let unread: ArrayBuffer | undefined

class Reusing implements SharedPages.Reuse {
  readonly #file: PartialSnapshot
  readonly #known: KnownRuns | undefined
  /**
   * The stand-ins that the state machine was given, but has not yielded yet. Their runs are held,
   * so that they aren't freed meanwhile.
   */
  readonly awaited = new Map<Uint8Array, Run>()
  readonly #names = new WeakMap<Uint8Array, object>()
  readonly #replacements = new WeakMap<Uint8Array, SharedPages.Replacement>()

  constructor(file: PartialSnapshot, known: KnownRuns | undefined) {
    this.#file = file
    this.#known = known
  }

  #stored(name: object): Run | undefined {
    let run = this.#known?.get(name)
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

  readonly named: SharedPages.Reuse["named"] = (piece, name, replacement) => {
    this.#names.set(piece, name)
    if (replacement !== undefined) this.#replacements.set(piece, replacement)
    return piece
  }

  readonly #addChanged = Effect.fnUntraced(
    function*(this: Reusing, earlier: Run, replacement: SharedPages.Replacement) {
      const { openPages, store } = this.#file
      const run = new Run(store.slots, earlier.bytes)
      yield* this.#file.addRun(run)
      yield* fillFrom(run, earlier, replacement, { store, fd: yield* openPages, limit: Infinity })
      return run
    }
  )

  /** Adds a piece or a stand-in to the snapshot, and returns its run. */
  readonly addPages = Effect.fnUntraced({ self: this }, function*(this: Reusing, piece: Uint8Array) {
    const stored = this.awaited.get(piece)
    const replacement = this.#replacements.get(piece)
    const name = this.#names.get(piece)
    if (stored !== undefined && replacement === undefined) {
      this.awaited.delete(piece)
      return yield* Effect.as(this.#file.addRun(stored), stored)
    }
    const run = yield* stored && replacement ? this.#addChanged(stored, replacement) : this.#file.addPages(piece)
    this.awaited.delete(piece)
    stored?.release()
    if (name !== undefined) this.#known?.set(name, run)
    return run
  })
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
  // Open the file `pages` before any page is reused. If the file was deleted or truncated, that
  // marks the missing pages as damaged.
  if (file.store.slots.usedCount > 0) yield* file.openPages
  yield* file.add(encoder.head)
  const writing = Stream.runForEach(content, (bytes) => {
    if (reusing.awaited.has(bytes)) {
      return file.add(bytes, (piece) => Effect.map(reusing.addPages(piece), (run) => encoder.skip(run.bytes, run.crc)))
    }
    encoder.add(bytes)
    return file.add(bytes, reusing.addPages)
  })
  yield* Effect.provideService(writing, SharedPages.ReuseOffer, known && { content, reuse: reusing })
  if (reusing.awaited.size > 0) return yield* Effect.die(new Error("a piece of a snapshot was lost or copied"))
  yield* file.add(encoder.trailer())
  return yield* file.complete(encoder.head.length)
})

/** The size of one read from the snapshot's own file, in bytes. */
const pieceBytes = 1 << 18

/**
 * Writes a copy of the snapshot `source` to `file`. Pages in high slots are moved into free slots
 * further down, so that the file `pages` can be truncated afterwards.
 */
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
