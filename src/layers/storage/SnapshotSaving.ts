/** Writes a snapshot of this server's own state, and reuses the runs that have not changed. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as SharedPages from "../../services/SharedPages.ts"
import type { StorageError } from "../../services/Storage.ts"
import * as SnapshotFormat from "../wire/SnapshotFormat.ts"
import { type Run, runBytesMax } from "./pages/Run.ts"
import type { PartialSnapshot } from "./PartialSnapshot.ts"

export interface Options {
  /** The runs of earlier snapshots, by the names of their pieces. Absent if none may be reused. */
  readonly known: WeakMap<object, Run> | undefined
  /** See `Filling.limit`. */
  readonly limit: number
}

/** The memory of all stand-ins. Nobody touches it, so the system doesn't have to provide it. */
let unread: ArrayBuffer | undefined

class Reusing implements SharedPages.Reuse {
  readonly #file: PartialSnapshot
  readonly #options: Options
  /** The stand-ins that have not arrived yet. Their runs are held. */
  readonly awaited = new Map<Uint8Array, Run>()
  readonly #names = new WeakMap<Uint8Array, SharedPages.PieceName>()

  constructor(file: PartialSnapshot, options: Options) {
    this.#file = file
    this.#options = options
  }

  #stored(name: object | undefined): Run | undefined {
    const run = name && this.#options.known?.get(name)
    return run?.isStored === true ? run : undefined
  }

  readonly standIn = (name: object): Uint8Array | undefined => {
    const run = this.#stored(name)
    const { damaged } = this.#file.store.slots
    if (run === undefined || run.slots.some((slot) => slot >= this.#options.limit || damaged.has(slot))) {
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
    const { known, limit } = this.#options
    const { earlier, name } = this.#names.get(piece) ?? {}
    const earlierSlot = (page: number): number | undefined =>
      earlier?.isSame(page) === true ? this.#stored(earlier.name)?.slots[page] : undefined
    return Effect.map(this.#file.addPages(piece, { limit, earlierSlot }), (run) => name && known?.set(name, run))
  }
}

/** Writes head, content and trailer, and completes the file. */
export const save = Effect.fnUntraced(function*(
  file: PartialSnapshot,
  head: SnapshotFormat.Head,
  content: Stream.Stream<Uint8Array>,
  options: Options
) {
  const encoder = SnapshotFormat.encoder(head)
  const reusing = new Reusing(file, options)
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
  const mayReuse = options.known !== undefined && SharedPages.allowsReuse(content)
  yield* mayReuse ? Effect.provideService(writing, SharedPages.Reuse, reusing) : writing
  if (reusing.awaited.size > 0) return yield* Effect.die(new Error("a piece of a snapshot was lost or copied"))
  yield* file.add(encoder.trailer())
  return yield* file.complete(encoder.head.length)
})
