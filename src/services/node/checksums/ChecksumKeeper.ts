/**
 * Stores checksums of the machines' results and states on disk, as a *note*. At the next start,
 * `CheckedReplay.ts` compares its replay of the log with them. This runs in the background, and no
 * request waits for it.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import type { EntryId, LogIndex } from "../../../domain/Entry.ts"
import { mustMove } from "../../../domain/NodeState.ts"
import type { StateHashing } from "../../machine/interface/StateHashing.ts"
import type { StorageError } from "../../Storage.ts"
import * as Runtime from "../comparisons/Runtime.ts"
import { StateHashes, stopped } from "../comparisons/StateHashes.ts"
import type { CopyWork } from "../memory/CopyWork.ts"
import type { NodeBase, NodePart } from "../NodePart.ts"
import * as Checksums from "./Checksums.ts"

/** The shortest time between two notes. */
const pauseMs = 1000

/**
 * After hashing the states, the keeper pauses this many times as long as the hashing took, so that
 * hashing takes little of the server's time.
 */
const pausePerHashing = 200

/**
 * A checksum of results covers the entries after a snapshot, so the note needs one for each
 * snapshot that the next start may load. That is the snapshot that the Raft core knows, or a newer
 * one that has reached the disk meanwhile. The note covers at most this many newer ones.
 */
const newSnapshotsMax = 3

/** The index of a snapshot, and the running checksums of the results at that index. */
interface Base {
  readonly index: LogIndex
  readonly reading: Checksums.Reading
}

export interface Beginning {
  readonly base: Base
  readonly states: Checksums.Note["states"]
}

interface Parts extends NodeBase {
  readonly notes: { readonly write: (notes: Uint8Array) => Effect.Effect<void, StorageError> }
  readonly hashing: StateHashing | undefined
  readonly copyWork: CopyWork
  /**
   * Returns false while a snapshot or other work has a copy of the states in the heap. Hashing then
   * waits, because a second copy might not fit.
   */
  readonly canCopy: () => boolean
}

export class ChecksumKeeper implements NodePart {
  readonly #parts: Parts
  readonly #hashes: StateHashes
  readonly #writing = Semaphore.makeUnsafe(1)
  readonly #noteDue = Latch.makeUnsafe(true)
  readonly #hashDue = Latch.makeUnsafe()
  #bases: ReadonlyArray<Base>
  #states: Checksums.Note["states"]
  #written: Omit<Checksums.Note, "last"> | undefined
  #hashed: Checksums.Reading = new Map()
  #isFailing = false

  constructor(parts: Parts, { base, states }: Beginning) {
    this.#parts = parts
    this.#hashes = new StateHashes(parts.now, () => parts.state().lastApplied)
    this.#bases = [base]
    this.#states = states
  }

  get states(): Checksums.Note["states"] {
    return this.#states
  }

  onApplied(): void {
    this.#noteDue.openUnsafe()
    this.#hashDue.openUnsafe()
  }

  /** Called in the apply loop, when it has copied the state for a snapshot or restored one. */
  onSnapshot(index: LogIndex, isRestored: boolean): void {
    const stored = this.#parts.state().snapshot.last.index
    const earlier = isRestored ? [] : this.#bases.filter((base) => base.index >= stored && base.index < index)
    const all = [...earlier, { index, reading: Checksums.read(this.#parts.hashing) }]
    this.#bases = all.filter((base, i) => base.index === stored || i >= all.length - newSnapshotsMax)
    if (isRestored) this.#states = Checksums.noStates
  }

  /**
   * Writes the checksums of the results so far to disk. If that fails, the next start only checks
   * fewer entries.
   */
  readonly note: Effect.Effect<void> = this.#writing.withPermit(Effect.suspend(() => {
    const prepared = this.#parts.applier.between((last) => Effect.sync(() => this.#prepareWrite(last)))
    return Effect.flatten(prepared)
  }))

  #prepareWrite(last: EntryId): Effect.Effect<void> {
    const { hashing, notes, state } = this.#parts
    if (mustMove(state()) || Checksums.read(hashing).size === 0) return Effect.void
    const results = this.#bases.map(({ index, reading }) => ({
      after: index,
      checksums: Checksums.resultsSince(hashing, reading)
    }))
    const content = { format: 1, engine: Checksums.engine(), results, states: this.#states } as const
    const runtime = Runtime.current()
    // Skip the write if no checksum has changed, as after commands that went only to the store.
    if (Equal.equals(content, this.#written)) return Effect.void
    return Effect.matchEffect(
      Effect.suspend(() => notes.write(Checksums.notes.encode({ ...content, last, runtime }))),
      {
        onSuccess: () =>
          Effect.sync(() => {
            this.#written = content
            this.#isFailing = false
          }),
        onFailure: ({ message }) => {
          if (this.#isFailing) return Effect.void
          this.#isFailing = true
          return Effect.logWarning(`cannot note the checksums of the state machines, and tries again later: ${message}`)
        }
      }
    )
  }

  /** Hashes the states if a command may have changed them. Returns the cost in milliseconds. */
  #hashStates(): Effect.Effect<number> {
    const { applier: { between }, canCopy, copyWork, hashing, state } = this.#parts
    return Effect.gen({ self: this }, function*() {
      if (!canCopy() || mustMove(state())) {
        this.#hashDue.openUnsafe()
        return 0
      }
      const reading = Checksums.read(hashing)
      if ([...reading].every(([sum, value]) => this.#hashed.get(sum) === value)) return 0
      const { copies, index } = yield* between(({ index }) =>
        Effect.map(Checksums.copyStates(hashing), (copies) => ({ copies, index }))
      )
      const hashed = yield* copyWork.run("the checksum of states for replays", this.#hashes.hash(copies))
      if (hashed === undefined) {
        this.#hashDue.openUnsafe()
        return stopped.costMs
      }
      this.#hashed = reading
      this.#states = { index, checksums: Checksums.ofStates(hashed) }
      this.#noteDue.openUnsafe()
      return hashed.costMs
    })
  }

  get loops(): ReadonlyArray<Effect.Effect<never>> {
    const paced = (due: Latch.Latch, work: Effect.Effect<number>): Effect.Effect<never> =>
      due.await.pipe(
        Effect.andThen(due.close),
        Effect.andThen(work),
        Effect.flatMap((costMs) => Effect.sleep(Math.max(pauseMs, pausePerHashing * costMs))),
        Effect.forever,
        Effect.annotateLogs({ node: this.#parts.state().id })
      )
    return [paced(this.#noteDue, Effect.as(this.note, 0)), paced(this.#hashDue, this.#hashStates())]
  }
}
