/**
 * Keeps a conversion that has ended this server's process from running again after the restart. A
 * function that exhausts the heap without a pause can't be stopped, so the server notes each trial
 * on its disk first. A note that a later process finds belongs to a trial that never ended.
 *
 * The restarted server refuses that conversion, and clears the note. So the next deployment tries
 * again, even if it has only corrected a function that the conversion calls.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import type { Trial } from "../../machine/interface/UpgradeHooks.ts"
import type { Storage, StorageError } from "../../Storage.ts"

type Notes = NonNullable<Storage["Service"]["trialNotes"]>

const Stored = Schema.fromJsonString(Schema.Struct({ format: Schema.Literal(1), marks: Schema.Array(Schema.String) }))

export const endedProcess: Trial = {
  _tag: "Failed",
  problem: "the process ended during the conversion, as it does if the function state exhausts the heap. "
    + "Correct that function, or raise --max-old-space-size. The next restart of that server allows another attempt"
}

export class TrialRecord {
  readonly #notes: Notes
  readonly #heapBytes: number | undefined
  readonly #lock = Semaphore.makeUnsafe(1)
  /** The marks of the running trials. Several machines may convert at the same time. */
  readonly #running = new Set<string>()
  #found: ReadonlyArray<string> | undefined

  constructor(notes: Notes, heapBytes: number | undefined) {
    this.#notes = notes
    this.#heapBytes = heapBytes
  }

  /** Includes the heap's limit, so that a server with a larger heap tries again at once. */
  #markOf(conversion: string): string {
    return process.getBuiltinModule("node:crypto").hash("sha256", `${this.#heapBytes} ${conversion}`, "base64url")
  }

  readonly #write: Effect.Effect<void, StorageError> = Effect.suspend(() =>
    this.#notes.write(new TextEncoder().encode(Schema.encodeSync(Stored)({ format: 1, marks: [...this.#running] })))
  )

  /** Ignores an unreadable note, which costs at most one more attempt. */
  readonly #load: Effect.Effect<ReadonlyArray<string>> = Effect.gen({ self: this }, function*() {
    const { marks } = yield* Schema.decodeEffect(Stored)(new TextDecoder().decode(yield* this.#notes.read))
    if (marks.length > 0) yield* Effect.ignore(this.#write)
    return marks
  }).pipe(Effect.orElseSucceed(() => []))

  /** Returns true if the previous process of this server ended during this conversion. */
  hasEndedProcess(conversion: string): Effect.Effect<boolean> {
    return this.#lock.withPermit(Effect.uninterruptible(Effect.gen({ self: this }, function*() {
      this.#found ??= yield* this.#load
      return this.#found.includes(this.#markOf(conversion))
    })))
  }

  /** Runs `trial` while the disk has a note of it. */
  during(conversion: string, trial: Effect.Effect<Trial>): Effect.Effect<Trial> {
    const mark = this.#markOf(conversion)
    const noting = (change: () => void): Effect.Effect<void, StorageError> =>
      this.#lock.withPermit(Effect.andThen(Effect.sync(change), this.#write))
    const noted = Effect.andThen(noting(() => this.#running.add(mark)), trial).pipe(
      Effect.ensuring(Effect.ignore(noting(() => this.#running.delete(mark)))),
      Effect.catch(({ message }) =>
        Effect.succeed<Trial>({ _tag: "Failed", problem: `the attempt cannot be noted on the disk: ${message}` })
      )
    )
    return Effect.flatMap(this.hasEndedProcess(conversion), (has) => has ? Effect.succeed(endedProcess) : noted)
  }
}
